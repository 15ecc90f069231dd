# The task of a claimant that dies starts again a minute after the last claim.
RabbitMQ 3.10.8
0 queue q quorum
0 run claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
55 kill claimant
60 run ps: workq ps q
65 ps has said no task running, 1 redelivered and possibly running
105 tasks 0-0 have started once
116 tasks 0-0 have started 2 times
116 keeper has said will start again
117 signal TERM to keeper
