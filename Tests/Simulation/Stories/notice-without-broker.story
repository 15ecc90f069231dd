# A task is dropped with its queue while the broker restarts: the worker span until it could say so to the publisher that waits.
RabbitMQ 4.3.6, latency 0.00001-0.00002, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 675
0 service worker0: workq work -q q --retry-delay 1s --max-attempts 2 --resident -- true
3.321 run waiter0: workq publish --lines --wait=3h -q q < tasks 0-49: 0.001-100 fails=50%
11.432 delete q
12.601 restart for 3.7
