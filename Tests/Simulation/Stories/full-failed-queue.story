# A policy limits the failed queue. Its tasks wait in retry queues, and are parked without another run when there is room.
#
# The failed queue used to drop its oldest tasks.
RabbitMQ 4.3.6
0 queue q default
0 policy for q.failed: max-length 5 for 100
1 tasks 0-19 for q: 0.1 parks=100%
1 tasks 20-20 for q: 0.1
2 run drain: workq work -q q --drain --wait-for-retries --quiet -- true
9 tasks 20-20 are done once
9 drain has said 'q.failed' is full
9 drain has ended with 1
9 run later: workq work -q q --drain -- true
11 later has ended with 75
20 service worker: workq work -q q -- true
30 cut worker, noticed after 0
300 queue q.failed has 20 tasks
300 tasks 0-19 have started once
301 signal TERM to worker
