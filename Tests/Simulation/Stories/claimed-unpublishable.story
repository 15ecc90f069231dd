# A claimed task fails, and the broker refuses its copy. The keeper must not ack the task, and runs it when the claim has ended.
RabbitMQ 4.0.5
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 100 fails=1
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
90 limit messages to 10 bytes for 200
150 tasks 0-0 have started once
150 queue q has 1 tasks
280 tasks 0-0 are done once
281 signal TERM to claimant
281 signal TERM to keeper
