# Retries return to the workers just after these have replied to publish --wait, in two counts in a row.
#
# The publisher used to read the retry queues only after the replies, and reported the tasks as lost.
RabbitMQ 3.10.8, latency 0.00005-0.001, confirms 0.0001-0.01, quorum by default, seed 229225023
0 queue q quorum
0 service worker0: workq work -q q --retry-delay 1s --max-attempts 5 --batch 10 -- true
0 service worker1: workq work -q q --retry-delay 1s --max-attempts 5 --batch 10 -- true
0 service worker2: workq work -q q --retry-delay 1s --max-attempts 5 --batch 10 -- true
12.031 close a channel of waiter0
45.889 run waiter0: workq publish --lines --wait=3h -q q < tasks 0-9: 0.001-0.1 fails=50% parks=5% stubborn=50%
