# The ack of a worker with --no-ack is lost. Such a worker does not reattach the redelivery, so the task runs twice at once.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, quorum by default, seed 2744171
0 service worker: workq work -q q -j 5 --no-ack -- true
1942.571 tasks 0-0 for q: 1-600 fails=10%
1942.575 close a channel of worker
