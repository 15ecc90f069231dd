# A task runs in two workers, and one of them acks it. An equal task then reaches the other worker, and gets a run of its own.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.001-1, quorum by default, seed 30018678
0 queue q quorum
0 service worker0: workq work -q q -j 3 -- true
0 service worker1: workq work -q q -- true
0 service worker2: workq work -q q -j 3 -- true
1 stamped tasks 0-2 for q: 36-150 fails=10% parks=5%
21.475 cut worker1, noticed after 0.2
44.048 cut worker0, noticed after 0
56 stamped tasks 0-2 for q: 36-150 fails=10% parks=5%
