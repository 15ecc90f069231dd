# A worker with --no-control starts a redelivery at once.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q --no-control -- true
40 cut claimant, noticed after 0
40.5 tasks 0-0 have started 2 times
41 signal TERM to claimant
41 signal TERM to keeper
