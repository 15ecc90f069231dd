# A cut that the broker has noticed costs a drain no wait.
RabbitMQ 4.0.5
0 queue q quorum
0 tasks 0-9 for q: 1
1 run worker: workq work -q q --drain --prefetch 5 -- true
3.5 cut worker, noticed after 0
13 worker has ended with 0
13 worker has not said old connection
13 tasks 0-9 are done once
