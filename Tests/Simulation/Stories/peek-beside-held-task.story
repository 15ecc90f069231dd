# `move` holds a task when `peek` begins, and requeues it. So the queue has one more ready task after `peek` than before.
RabbitMQ 4.3.6, latency 0.01-0.1, 1% up to 0.1, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 1099515518841
0 queue q classic
0 queue r classic
0 service worker: workq work -- true
0.179 run tool4: workq peek r
0.192 run tool0: workq move r q -c 1
0.789 tasks 30-44 for r: 0.001-60 fails=50% busy=1
0.871 run tool3: workq peek r
