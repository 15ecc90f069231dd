# `cancel` parks a claimed task, and the keeper acks its delivery.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 run cancel: workq cancel q --id id-0
55 cancel has ended with 0
55 cancel has said cancelled and parked
55 queue q has 0 tasks
55 queue q.failed has 1 tasks
200 tasks 0-0 have started once
201 signal TERM to claimant
201 signal TERM to keeper
