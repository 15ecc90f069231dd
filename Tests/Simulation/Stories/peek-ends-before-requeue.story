# A quorum queue is slow to store the nack of `peek`, so the task is ready again only after `peek` has ended.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.001-1, quorum by default, seed 60028860
0 queue q quorum
0 service worker: workq work -q q -- true
29.529 run tool0: workq retry q
52.48 tasks 30-44 for q: 0.001-60 fails=50%
71 run tool2: workq peek q -c 1
