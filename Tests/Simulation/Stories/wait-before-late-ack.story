# A latency spike holds up the ack of the last task, which is done. `wait` ends before the broker has that ack.
RabbitMQ 3.10.8, latency 0.00001-0.00002, 1% up to 20, confirms 0.0001-0.01, seed 40049748
0 queue q classic
0 service worker0: workq work -q q -j 5 --resident -- true
7.108 restart for 0.019
34.955 tasks 0-9 for q: 0.001-0.5 fails=10%
34.956 service worker1: workq work -q q --retry-delay 1s --batch 10 --batch-wait 0.1s --no-control --count 1 -- true
34.958 run wait1: workq wait q
34.959 run wait2: workq wait q
