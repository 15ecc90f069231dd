# A retry falls due while its work queue is full, so the broker hides it for three minutes. The drain waits for it.
RabbitMQ 4.0.5
0 queue q default
0 policy for q: max-length 5 for 1000
4 tasks 0-0 for q: 0.1 fails=1
4 tasks 1-30 for q: 1
5 run worker: workq work -q q --drain --wait-for-retries --retry-delay 10s -- true
60 worker has said not come back
190 tasks 0-0 have started once
205 worker has ended with 0
205 tasks 0-30 are done once
