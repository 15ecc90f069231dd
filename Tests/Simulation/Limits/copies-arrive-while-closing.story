# A worker stops during an alarm, and requeues the tasks whose copies are blocked. The copies arrive before the worker
# has closed its connection, and the ledger allows no second run for that.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.0001-0.01, seed 94013908
0 service worker: workq work --also r --window 10 --resident=lines -- true
0.536 alarm for 39
27.178 tasks 17-58 for r: 0.001-0.1 fails=50% crashes=5%
34.145 signal TERM to worker
