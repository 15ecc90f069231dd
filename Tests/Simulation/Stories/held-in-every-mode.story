# Tasks of 40 minutes run once in a batch, in a resident command, and in both queues of a worker with --also.
RabbitMQ 4.0.5
0 queue q quorum
0 queue r classic
0 queue s quorum
0 queue t classic
0 service batches: workq work -q q --batch 3 -- true
0 service resident: workq work -q r --resident --window 2 -- true
0 service both: workq work -q s --also t -j 2 -- true
1 tasks 0-2 for q: 2400
1 tasks 3-4 for r: 1200
1 tasks 5-5 for t: 2400
100 tasks 6-6 for s: 2300
2500 tasks 0-6 are done once
2501 signal TERM to batches
2501 signal TERM to resident
2501 signal TERM to both
