# A drain's retry never comes back. The drain waits seven minutes for it, and exits with 75.
RabbitMQ 4.0.5
0 queue q default
0 tasks 0-0 for q: 0.1 fails=1
1 run worker: workq work -q q --drain --wait-for-retries --retry-delay 10s -- true
5 delete q.retry.10000ms
60 worker has said not come back
400 worker has not said stopped after
460 worker has ended with 75
