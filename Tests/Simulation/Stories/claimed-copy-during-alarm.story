# A claimed task fails during an alarm. The keeper acks only when the parked copy is confirmed.
RabbitMQ 4.0.5
0 queue q quorum
0 service claimant: workq work -q q --on-failure park -- true
1 stamped tasks 0-0 for q: 100 fails=1
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
90 alarm for 120
200 queue q has 1 tasks
240 queue q has 0 tasks
240 queue q.failed has 1 tasks
240 tasks 0-0 have started once
241 signal TERM to claimant
241 signal TERM to keeper
