# An alarm blocks the copy of a task that runs through its fourth outage, and the redelivery returns to that run.
#
# The worker used to start the redelivery beside the run.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.0001-0.01, seed 229236501
0 service worker0: workq work -q q --resident --window 2 -- true
0 service worker1: workq work -q q -- true
1 stamped tasks 0-2 for q: 36-150 fails=10% stubborn=50%
5.622 move q
9.475 close a channel of worker1
37.5 alarm for 80
37.7 restart for 0.8
53.177 move q
57.78 move q
