# The keeper is the single active consumer, and stops. The claimant gets its own task first, and so returns no other.
RabbitMQ 3.10.8
0 run declare: workq declare q --type quorum --single-active-consumer
1 service claimant: workq work -q q -- true
2 stamped tasks 0-1 for q: 100
3 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
60 signal TERM to keeper
100 tasks 1-1 have started 0 times
210 tasks 0-1 have started once
210 tasks 0-1 are done once
211 signal TERM to claimant
212 claimant has not said requeued
