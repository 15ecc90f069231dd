# A stopping worker has returned a task to its claimant, whose claim then expires during an outage.
#
# The worker used to exit only when its wait for the handover was over.
RabbitMQ 3.10.8, latency 0.00001-0.00002, confirms 0.0001-0.01, seed 70043037
0 queue q classic
0 service worker0: workq work -q q --batch 2 --count 2 -- true
0 service worker1: workq work -q q -j 3 --batch 2 --max-attempts 1 -- true
0 service worker2: workq work -q q -j 3 --batch 2 -- true
1 stamped tasks 0-5 for q: 36-150 fails=50% crashes=5%
36.3 cut worker0, noticed after 0
36.3 cut worker1, noticed after 0
36.3 cut worker2, noticed after 0
41.9 signal TERM to worker2
46 restart for 33
57 restart for 3.8
63 run pause: workq pause q -- sleep 5
94 signal TERM to worker1
120 restart for 29
