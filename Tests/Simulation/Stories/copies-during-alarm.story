# At most one copy of a task arrives late when an alarm ends: the one that was sent before the worker heard of it.
#
# The later returns of the task send no copy during the alarm, because the task would run once for each.
RabbitMQ 4.0.5, latency 0.00001-0.00002, confirms 0.0001-0.01, seed 16492328
0 queue q quorum
0 service worker: workq work -q q -- true
0.221 alarm for 169
0.519 refuse 4 commands of worker
1.27 tasks 0-0 for q: 0.001-0.01 busy=20
