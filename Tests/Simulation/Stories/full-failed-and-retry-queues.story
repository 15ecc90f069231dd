# The retry queue refuses the tasks that a full failed queue has refused. They stay unacked, and are parked when there is room.
RabbitMQ 4.0.5
0 queue q default
0 policy for q.failed: max-length 1 for 100
0 policy for q.retry.10000ms: max-length 1 for 1000
1 tasks 0-9 for q: 0.1 parks=100%
1 tasks 10-10 for q: 0.1
2 service worker: workq work -q q -- true
50 tasks 10-10 are done once
50 worker has said could not publish the copy of task
300 queue q.failed has 10 tasks
300 tasks 0-9 have started once
301 signal TERM to worker
