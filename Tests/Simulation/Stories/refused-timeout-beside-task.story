# The first task of a worker with two queues runs once, although the broker refuses a consumer with a timeout.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 6271861
0 queue q quorum
0 service worker: workq work -q q --also r -- true
0.765 tasks 0-0 for q: 1-600 fails=50% crashes=5%
