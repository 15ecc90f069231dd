# A latency spike meets `wait` while it measures the round trip, so each of its counts waits longer for replies.
RabbitMQ 4.3.6, latency 0.00001-0.00002, 1% up to 0.1, confirms 0.0001-0.01, seed 91010445
0 queue q classic
0.447 run wait1: workq wait q
0.946 service worker0: workq work -q q -- true
