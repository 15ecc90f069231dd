# The queue has forgotten one worker, which still replies, and the other worker does not reply. So `publish --wait` reports the
# tasks of that worker as lost.
RabbitMQ 4.3.6, latency 0.01-0.1, 1% up to 2, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 1099514361879
0 service worker0: workq work -q q -- true
0 service worker2: workq work -q q -j 20 --retry-delay 1s -- true
19.685 forget the consumers of q
29.161 break q for 14
29.235 run waiter1: workq publish --lines --wait=3h -q q < tasks 1-10: 0.001-100 fails=50%
41.708 cut worker2, noticed after 0
