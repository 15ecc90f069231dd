# A stopping claimant settles its task through the keeper before it exits.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 signal TERM to claimant
100 restart for 5
202 claimant has ended with 0
202 tasks 0-0 have started once
202 tasks 0-0 are done once
203 signal TERM to keeper
