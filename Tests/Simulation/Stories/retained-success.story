# A redelivery comes minutes after its run has succeeded. The retained result acks it, but not an equal task that comes first.
RabbitMQ 4.0.5
0 queue q quorum
0 service worker: workq work -q q -- true
1 stamped tasks 0-0 for q: 10
5 cut worker, noticed after 200
100 stamped tasks 0-0 for q: 10
150 tasks 0-0 have started 2 times
150 queue q has 1 tasks
230 tasks 0-0 have started 2 times
230 queue q has 0 tasks
231 signal TERM to worker
