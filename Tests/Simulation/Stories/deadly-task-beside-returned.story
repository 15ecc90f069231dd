# The tasks that had returned with a deadly one got copies when it had just started again, and became more with each death.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.001-1, WORKQ_QUEUE_TYPE=classic, seed 1243
0 queue q classic
0 service worker: workq work -q q --also r -j 20 --batch 50 --batch-wait 5s --batch-format=jsonl --grace 30s -- true
0.374 take 19 from r for 2.6
0.397 forget the consumers of r
0.426 cut worker, noticed after 0.009
0.464 refuse 3 commands of worker
0.537 restart for 6.6
0.604 run ps: workq ps q
0.664 restart for 1
0.808 tasks 3-3 for q: 0.1 kills
0.832 restart for 0.2
0.848 cut worker, noticed after 0
0.944 tasks 0-2 for r: 0.001-1
14 signal TERM to worker 
