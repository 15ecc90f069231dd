# A worker whose queue is deleted just before it consumes creates the queue again, and stays.
RabbitMQ 4.0.5, latency 0.05-0.05, WORKQ_QUEUE_TYPE=classic
0 service worker: workq work -q q -- true
0.6 delete q
0.68 delete q
0.76 delete q
0.84 delete q
10 signal TERM to worker
