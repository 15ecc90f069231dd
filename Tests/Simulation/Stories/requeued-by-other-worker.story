# A task runs in two workers after a lost connection. One worker fails and republishes it, and the other runs that next attempt
# beside its own run.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, seed 10005069
0 queue q classic
0 service worker0: workq work -q q --batch 2 --on-failure requeue -- true
0 service worker1: workq work -q q -j 3 --batch 2 -- true
1 stamped tasks 0-2 for q: 36-150 fails=50%
10.366 cut worker0, noticed after 0.4
54 cut worker1, noticed after 0
