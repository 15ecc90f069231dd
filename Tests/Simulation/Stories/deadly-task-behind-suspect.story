# A task kills its worker before the copy of the task ahead of it is published. It is parked all the same.
#
# The task ahead stayed the only suspect, so workers died for ever.
RabbitMQ 4.0.5, latency 0.01-0.1, 1% up to 2, confirms 0.0001-0.01, quorum by default, seed 10003133
0 queue q classic
852.109 tasks 0-0 for q: 0.1-60 crashes=5%
2401.401 tasks 3-3 for q: 0.1 kills
2428.491 service worker: workq work -q q --prefetch 0 --timeout 1s -- true
