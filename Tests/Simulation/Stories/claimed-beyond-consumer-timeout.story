# A keeper that obeys the consumer timeout puts its delivery back in time, and the task still runs once.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 3000
2 service keeper: workq work -q q --obey-consumer-timeout -- true
40 cut claimant, noticed after 0
3005 tasks 0-0 have started once
3005 tasks 0-0 are done once
3005 keeper has not said timed out
3006 signal TERM to claimant
3006 signal TERM to keeper
