# A command parks its task, and `retry` moves the task back. The task then fails and is dropped, so it is not parked too early.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 3898743
0 service worker0: workq work -q q --on-failure drop -- true
16.341 run waiter0: workq publish --lines -q q < tasks 0-9: 0.001-0.1 fails=50% parks=5% crashes=5%
17.141 run retry0: workq retry q
