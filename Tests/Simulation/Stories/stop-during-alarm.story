# A worker that stops while its copies are blocked waits in silence.
RabbitMQ 4.0.5, latency 0.01-0.1, WORKQ_QUEUE_TYPE=classic
0 service worker: workq work -q q --count 5 --timeout 1s -- true
0.056 alarm for 21
0.764 tasks 0-4 for q: 1-600 fails=10%
