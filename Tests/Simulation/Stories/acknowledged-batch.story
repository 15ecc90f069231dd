# With --no-ack, the broker hears of the tasks of a batch when it starts, not seconds later.
RabbitMQ 4.0.5, latency 0.01-0.1, WORKQ_QUEUE_TYPE=classic
0 service worker: workq work -q q -j 5 --batch 10 --batch-wait 0.1s --no-ack -- true
2483 tasks 0-4 for q: 1-600
