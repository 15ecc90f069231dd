# A queue is deleted while its tasks run, and their publisher sends them again. They are new tasks, and get runs of their own.
RabbitMQ 4.0.5, latency 0.00001-0.00002, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic, seed 40044789
0 queue q classic
0 service worker0: workq work -q q -j 20 -- true
1017.287 run waiter0: workq publish --lines --wait=3h -q q < tasks 0-9: 0.001-100 fails=10%
1017.589 delete q
1017.83 silence waiter0 for 10
