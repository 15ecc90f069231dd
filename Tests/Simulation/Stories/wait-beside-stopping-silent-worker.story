# A stopping worker with --no-control neither replies nor counts as a consumer of its classic queue, so `wait` may end
# early.
RabbitMQ 3.10.8, latency 0.00001-0.00002, confirms 0.0001-0.01, seed 92018496
0 service worker1: workq work -q q -j 5 --max-attempts 1 --no-control -- true
0.254 tasks 0-4 for q: 0.001-20 fails=50% stubborn=50%
0.523 run wait0: workq wait q
1.154 signal TERM to worker1
