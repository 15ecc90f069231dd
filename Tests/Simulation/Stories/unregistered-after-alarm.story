# After a write to the registry had timed out in an alarm, the worker did not register its next retry queue, and `wait` ended early.
RabbitMQ 4.3.6
0 queue q quorum
0 service worker: workq work -q q --retry-delay 45s -- true
2 tasks 0-0 for q: 1 fails=2
3.1 alarm for 90
100 run wait: workq wait q
190 wait has ended with 0
190 signal TERM to worker
