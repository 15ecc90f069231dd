# A worker whose prefetch is filled by a kept task is not idle, and must not exit in front of ready tasks.
RabbitMQ 4.0.5
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 600
2 run keeper: workq work -q q --idle-timeout 60s -- true
40 cut claimant, noticed after 0
45 stamped tasks 1-5 for q: 1
610 tasks 0-5 are done once
611 signal TERM to claimant
