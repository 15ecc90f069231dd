# A task kills its worker after the copies of the tasks ahead of it are published, and before their originals are acked.
#
# Those tasks doubled with each death.
RabbitMQ 4.3.6, latency 0.00001-0.00002, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic, seed 30014053
0 service worker: workq work -q q -j 2 --prefetch 0 --then next -- true
28.924 tasks 1-2 for q: 0.001-0.01 stubborn=50%
28.926 tasks 10-10 for q: 0.1 kills
