# A worker with --no-ack sends the copy of a failed task again after a lost connection, and runs both copies at once.
RabbitMQ 4.0.5, latency 0.00001-0.00002, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic, seed 2744077
0 service worker: workq work -q q -j 20 --no-ack --timeout 1s -- true
12.866 tasks 4-4 for q: 1-600 parks=5%
14.092 cut worker, noticed after 0.002
