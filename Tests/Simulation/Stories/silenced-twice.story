# A reply is lost between two silences of one connection, so the caller publishes its task again.
RabbitMQ 4.0.5, latency 0.00001-0.00002, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 90026283
0 service worker: workq work -q q --reply --retry-delay 1s -- true
1107.94 run caller0: workq call -q q --lines --retry-for 300s < tasks 0-49: 0.001-10 fails=50% parks=5% busy=20
1107.956 silence caller0 for 0.3
1108.162 silence caller0 for 55
