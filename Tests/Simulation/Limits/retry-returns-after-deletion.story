# The queue is deleted during a run, and then an earlier retry of the same task returns. The ledger takes that copy for
# a redelivery.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, quorum by default, seed 94017010
0 queue q quorum
0 service worker: workq work -q q -j 5 --batch 2 --batch-wait 5s -- true
0.651 refuse 4 commands of worker
5.928 tasks 0-4 for q: 1-600 fails=10% parks=5%
6.971 cut worker, noticed after 0.008
14.188 tasks 10-10 for q: 0.1-60 fails=50% parks=5%
15.466 tasks 5-9 for q: 0.1-60 fails=10%
24.623 close a channel of worker
24.63 kill worker within 15 calls
33.923 delete q
