# The output of a successful task is too large for the broker. The task is parked, because an ack would lose the output.
RabbitMQ 4.0.5
0 queue q quorum
0 queue later quorum
0 stamped tasks 0-0 for q: 0.1
1 limit messages to 7 bytes for 100
2 run worker: workq work -q q --then later --drain -- true
30 worker has ended with 1
30 queue q has 0 tasks
30 queue later has 0 tasks
30 queue q.failed has 1 tasks
