# The second try of the control queue postpones basic.consume. That time counted as idle, so the worker left its backlog.
RabbitMQ 3.10.8, latency 0.05-0.05
0 queue q quorum
0 tasks 0-5 for q: 3
1 run worker: workq work -q q --idle-timeout 250ms -- true
4.5 break q for 1.5
4.5 cut worker, noticed after 0
60 tasks 0-5 are done at most 2 times
60 worker has ended with 0
