# A drain's old connection holds no task, but its consumer is still counted. The drain does not leave a retry to that consumer.
RabbitMQ 4.0.5
0 queue q quorum
0 tasks 0-0 for q: 0.1 fails=1
0 run first: workq work -q q --drain --retry-delay 300s -- true
10 read 0 from q for 5
10 run worker: workq work -q q --drain -- true
12 cut worker, noticed after 60
30 worker has said old connection
80 worker has ended with 75
80 worker has said scheduled for retry
