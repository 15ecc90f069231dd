# The broker refuses the copies of a task to be retried and of one to be parked. The worker must hold both without running them
# again, go on with other tasks, and requeue both when it exits.
RabbitMQ 3.10.8
0 queue q classic
0 tasks 0-0 for q: 0.1 fails=1
0 tasks 1-1 for q: 0.1 parks=100%
0 tasks 2-4 for q: 0.1
1 limit messages to 10 bytes for 100
2 run first: workq work -q q -- true
60 first holds task 0 after 1 run
60 first holds task 1 after 1 run
60 tasks 2-4 are done once
61 signal TERM to first
110 run second: workq work -q q --drain -- true
120 tasks 0-0 are done once
