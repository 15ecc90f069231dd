# A kept delivery neither times out nor returns to its queue, and claims get through an alarm.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 2000
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
100 alarm for 300
2005 tasks 0-0 have started once
2005 tasks 0-0 are done once
2005 keeper has not said will start again
2006 signal TERM to claimant
2006 signal TERM to keeper
