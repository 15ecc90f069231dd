# A worker lost its connection while it registered a retry queue, and did not try again, so `wait` ended before the retry.
RabbitMQ 4.3.6
0 queue q quorum
0 service worker: workq work -q q --retry-delay 45s -- true
2 tasks 0-0 for q: 1 fails=1
3.1 cut worker, noticed after 0
10 run wait: workq wait q
55 wait has ended with 0
55 signal TERM to worker
