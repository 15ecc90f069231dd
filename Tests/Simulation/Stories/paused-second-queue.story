# A worker with a second queue, which is paused after it has delivered a task, does nothing without need.
RabbitMQ 4.3.6, latency 0.00001-0.00002, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic
0 service worker: workq work --also r --rate 1/s -- true
0.079 tasks 0-1 for r: 0.001-1 fails=50%
0.204 run pause: workq pause r -- sleep 20
