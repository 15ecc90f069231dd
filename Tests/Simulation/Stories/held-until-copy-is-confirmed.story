# A task fails after 40 minutes, and its copy waits for an alarm to end. The task must be parked then. If it were requeued
# meanwhile, it would run again, and succeed. Nor is a task requeued whose copy the broker has refused.
RabbitMQ 4.0.5
0 queue q classic
0 queue r classic
0 tasks 1-1 for r: 0.1 fails=1
1 limit messages to 10 bytes for 10
2 run refused: workq work -q r -- true
20 run worker: workq work -q q --max-attempts 1 -- true
21 tasks 0-0 for q: 2400 fails=1
2390 refused holds task 1 after 1 run
2391 signal TERM to refused
2400 alarm for 200
2700 run wait: workq wait q --timeout 20s
2730 wait has ended with 1
2731 signal TERM to worker
