# The claimant's prefetch is full of the backlog when its keeper is restarted. The claimant makes room for its task.
RabbitMQ 4.3.6
0 queue q quorum
0 service claimant: workq work -q q --batch 2 --batch-wait 0.1s -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 stamped tasks 1-5 for q: 1
100 signal TERM to keeper
102 keeper has ended with 0
102 service next: workq work -q q -- true
210 tasks 0-5 have started once
210 tasks 0-5 are done once
211 signal TERM to claimant
211 signal TERM to next
