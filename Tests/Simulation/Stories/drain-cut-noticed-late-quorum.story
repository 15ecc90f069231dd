# The broker notices a cut after a minute. The drain waits for the tasks that its old connection holds until then.
RabbitMQ 4.0.5
0 queue q quorum
0 stamped tasks 0-9 for q: 1
1 run worker: workq work -q q --drain --prefetch 5 -- true
3.5 cut worker, noticed after 60
30 worker has said old connection
75 worker has ended with 0
75 tasks 0-9 are done once
