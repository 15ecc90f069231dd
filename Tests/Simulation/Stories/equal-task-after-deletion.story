# A queue is deleted during a run, and an equal task is published. That task is no redelivery, so it gets a run of its own.
RabbitMQ 4.3.6, latency 0.00001-0.00002, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic, seed 2735913
0 service worker0: workq work -q q --resident --window 2 -- true
1 stamped tasks 0-0 for q: 36-150
1.105 delete q
6.7 stamped tasks 0-0 for q: 36-150
