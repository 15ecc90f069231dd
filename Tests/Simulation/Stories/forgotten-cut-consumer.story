# The queue delivers to a connection that is cut, and then forgets that consumer. No count and no reply shows these
# tasks, so `publish --wait` may report them as lost.
RabbitMQ 4.0.5, latency 0.00005-0.001, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 40076883
0 service worker1: workq work -q q -j 20 --on-failure drop -- true
8.545 cut worker1, noticed after 80
17.771 run waiter0: workq publish --lines --wait=3h -q q < tasks 0-49: 0.001-10 fails=10%
25.2 forget the consumers of q
