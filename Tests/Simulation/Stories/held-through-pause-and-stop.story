# A long task stays with its worker, although a pause and then a signal have ended the subscription before the hold begins.
RabbitMQ 3.10.8
0 queue q quorum
0 run worker: workq work -q q -j 2 -- true
1 tasks 0-0 for q: 2400
10 run pause: workq pause q -- sleep 1
20 signal TERM to worker
40 kill pause
2500 worker has ended with 0
2500 tasks 0-0 are done once
