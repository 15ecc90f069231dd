# Two copies of a task run side by side. One succeeds only after its `--timeout`, so the worker rightly requeues that
# copy.
RabbitMQ 3.10.8, latency 0.00005-0.001, confirms 0.0001-0.01, quorum by default, seed 80026331
0 queue q classic
0 service worker: workq work -q q -j 20 --batch 2 --batch-wait 0.1s --pause-after 3 --timeout 1s -- true
1179.285 tasks 5-29 for q: 0.1-60 fails=50% parks=5% stubborn=50%
1179.509 silence worker for 5.1
