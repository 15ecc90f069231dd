# The broker delivers a completion on a connection that the publisher has lost. The publisher cannot find the task, and says
# that it may be done.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 40030254
0 service worker0: workq work -q q -- true
0.23 run waiter1: workq publish --lines --wait=3h -q q < tasks 1-1: 0.001-100 fails=10%
0.494 cut waiter1, noticed after 56
