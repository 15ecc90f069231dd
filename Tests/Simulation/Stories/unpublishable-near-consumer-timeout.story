# A worker holds a task whose copy the broker has refused. It must requeue the task shortly before the consumer timeout of 30
# minutes, which would close its channel. The task fails and is held once more; the third run succeeds.
RabbitMQ 3.10.8
0 queue q classic
0 tasks 0-0 for q: 0.1 fails=2
1 limit messages to 10 bytes for 3000
2 run worker: workq work -q q --obey-consumer-timeout -- true
1700 worker holds task 0 after 1 run
1800 worker holds task 0 after 2 runs
3400 worker holds task 0 after 2 runs
3600 tasks 0-0 are done once
3601 signal TERM to worker
