# A worker replaces a task by a copy, whose run ends before the ack of the original arrives. The copy and the run allow two acks.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.0001-0.01, seed 2517859
0 queue q quorum
11.361 service worker: workq work -q q --prefetch 0 --pause-after 3 -- true
11.631 tasks 5-28 for q: 0.001-0.1 fails=50% busy=20
