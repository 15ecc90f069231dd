# A restart hits two equal tasks while they run, so each of them may run once more.
RabbitMQ 3.10.8, latency 0.00005-0.001, confirms 0.001-1, seed 40016718
0 queue q quorum
0 service worker0: workq work -q q -j 3 --batch 2 -- true
0 service worker1: workq work -q q -j 3 --batch 2 -- true
1 stamped tasks 0-5 for q: 36-150 crashes=5%
3.6 stamped tasks 0-5 for q: 36-150 crashes=5%
12.844 restart for 0.1
