# Batches, resident commands and workers with several queues claim and keep tasks, too.
RabbitMQ 4.0.5
0 queue q quorum
0 queue r quorum
0 queue s quorum
0 queue t quorum
0 service batch1: workq work -q q --batch 3 --batch-wait 0.1s -- true
0 service batch2: workq work -q q --batch 3 --batch-wait 0.1s -- true
0 service resident1: workq work -q r --resident --window 2 -- true
0 service resident2: workq work -q r --resident --window 2 -- true
0 service also1: workq work -q s --also t -- true
0 service also2: workq work -q s --also t -- true
0 service also3: workq work -q s --also t -- true
1 stamped tasks 0-3 for q: 100
1 stamped tasks 4-6 for r: 100
1 stamped tasks 7-11 for t: 100-200
40 restart for 5
70 restart for 5
900 tasks 0-11 have started once
900 tasks 0-11 are done once
901 signal TERM to batch1
901 signal TERM to batch2
901 signal TERM to resident1
901 signal TERM to resident2
901 signal TERM to also1
901 signal TERM to also2
901 signal TERM to also3
