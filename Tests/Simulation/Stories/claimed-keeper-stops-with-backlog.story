# A stopping keeper nacks its task. A copy behind the backlog would be delivered long after the run.
RabbitMQ 4.0.5
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
45 service other: workq work -q q -- true
46 stamped tasks 1-7 for q: 100
70 signal TERM to keeper
700 tasks 0-0 have started once
700 signal TERM to claimant
700 signal TERM to other
