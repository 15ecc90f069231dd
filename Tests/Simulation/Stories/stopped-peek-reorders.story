# `peek` gets TERM when it has replaced some of the tasks by copies. The queue still has each task once, but in another order.
RabbitMQ 4.0.5, latency 0.00005-0.001, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 30008418
0 queue r quorum
0 service worker: workq work -- true
328.642 run tool0: workq move q.failed r
2264.139 tasks 30-59 for r: 0.001-0.01 fails=50%
3600.3 run tool2: workq peek r
3601.1 run tool3: workq peek r
3601.106 signal TERM to tool3
