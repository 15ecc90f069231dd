# `peek` gets TERM while it replaces redelivered tasks with copies. It must not exit before the broker has processed the acks of
# the originals, or the failed queue has each of them twice.
RabbitMQ 4.0.5, latency 0.00001-0.00002, 1% up to 0.1, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic, seed 4780932
0 service worker: workq work -q q --max-attempts 1 -- true
11.05 tasks 0-29 for q: 0.001-0.01 fails=50%
33.767 run tool2: workq retry q
42.534 run tool0: workq peek q.failed
42.541 signal TERM to tool0
60 signal TERM to worker
