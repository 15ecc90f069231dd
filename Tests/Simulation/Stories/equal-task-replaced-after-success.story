# A task succeeds, and its worker then replaces an equal task by a copy. The run and the copy allow two acks.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, seed 40067244
0 queue q quorum
0 service worker0: workq work -q q --batch 2 --batch-wait 0.1s -- true
0 service worker1: workq work -q q --batch 2 --batch-wait 0.1s -- true
0 service worker2: workq work -q q --batch 2 --batch-wait 0.1s -- true
1 stamped tasks 0-2 for q: 36-150
2.8 stamped tasks 0-2 for q: 36-150
29.101 refuse 4 commands of worker1
38.6 run ps: workq ps q
40.5 move q
42.6 restart for 0.1
57 cut worker0, noticed after 0
57 cut worker1, noticed after 0
57 cut worker2, noticed after 0
