# The broker does not notice a cut while the drain runs. The drain waits three minutes for its tasks, and exits with 75.
RabbitMQ 4.0.5
0 queue q quorum
0 tasks 0-9 for q: 1
1 run worker: workq work -q q --drain --prefetch 5 -- true
3.5 cut worker, noticed after 1000
30 worker has said old connection
180 worker has not said stopped after
260 worker has ended with 75
260 queue q has 5 tasks
