# Neither the probe of a control queue nor the return of control restarts --idle-timeout.
RabbitMQ 3.10.8, latency 0.001-0.001
0 queue q quorum
0 run worker: workq work -q q --idle-timeout 45s -- true
10 break q for 1
10 cut worker, noticed after 0
39 worker has not said reach this worker of 'q' again
42 worker has said reach this worker of 'q' again
62 worker has ended with 0
