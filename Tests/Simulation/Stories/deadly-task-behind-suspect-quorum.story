# A task of a quorum queue kills its worker before the copy of the task ahead of it is published.
#
# It took 65 deaths to park the task.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 20020916
0 queue q quorum
0 service worker: workq work -q q --prefetch 0 --then next -- true
0.426 tasks 0-0 for q: 0.001-0.01
0.56 tasks 1-1 for q: 0.1 kills
