# A claimant that interrupts its task withdraws the claim, so the task starts again at once.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q --grace 1s -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q --grace 1s -- true
40 cut claimant, noticed after 0
50 signal TERM to claimant
52 tasks 0-0 have started 2 times
53 signal TERM to keeper
