# The prefetch of a claimant is full of a delivery that it keeps for a third worker, when its own keeper is restarted.
RabbitMQ 4.0.5
0 queue q classic
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service third: workq work -q q -- true
3 stamped tasks 1-1 for q: 200
4 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 cut third, noticed after 0
60 stamped tasks 2-5 for q: 1
100 signal TERM to keeper
102 keeper has ended with 0
102 service next: workq work -q q -- true
210 tasks 0-5 have started once
210 tasks 0-5 are done once
211 signal TERM to claimant
211 signal TERM to third
211 signal TERM to next
