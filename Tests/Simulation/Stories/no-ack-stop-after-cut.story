# A cut delays the retries of a worker with --no-ack by more than five seconds, and the worker is stopped meanwhile.
#
# It used to give up the copies after five seconds, which lost the tasks.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.001-1, seed 12
0 queue q default
0 service worker: workq work -q q -j 20 --no-ack --then next -- true
2.942 tasks 2-3 for q: 0.001-1 fails=50%
3.036 cut worker, noticed after 0.1
4.2 signal TERM to worker
