# A retry falls due while its work queue is full, so the broker hides it for three minutes. The drain does not exit with 0.
RabbitMQ 4.0.5
0 run declare: workq declare q --type classic --max-length 1000 --overflow reject-publish
0 policy for q: max-length 5 for 1000
4 tasks 0-0 for q: 0.1 fails=1
4 tasks 1-30 for q: 1
5 run worker: workq work -q q --drain --retry-delay 10s -- true
45 worker has ended with 75
45 tasks 0-0 have started once
