# A retry falls due while one of the queues has no leader. `wait` takes that for an outage, after which the broker may hide retries.
RabbitMQ 3.10.8, latency 0.00001-0.00002, confirms 0.0001-0.01, seed 60004815
0 queue q quorum
23.318 tasks 0-14 for q: 0.001-20 fails=50%
23.618 service worker1: workq work -q q --also r --max-attempts 2 --retry-delay 45s --batch 10 --batch-wait 5s --count 1 -- true
25.418 run wait0: workq wait q r
31.718 service worker0: workq work -q q -j 5 --max-attempts 1 --retry-delay 0.1s --resident -- true
54.382 stop r for 74
