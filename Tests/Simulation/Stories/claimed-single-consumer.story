# The new active consumer keeps the task, and starts no other task before the run has ended.
RabbitMQ 4.0.5
0 run declare: workq declare q --type quorum --single-active-consumer
1 service claimant: workq work -q q -- true
2 stamped tasks 0-1 for q: 100
3 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
100 tasks 1-1 have started 0 times
210 tasks 0-1 have started once
210 tasks 0-1 are done once
211 signal TERM to claimant
211 signal TERM to keeper
