# The keeper rejects its delivery if the claimant's plan ends like that.
RabbitMQ 4.3.6
0 queue q quorum
0 queue r quorum
0 service claimant1: workq work -q q --on-failure drop -- true
0 service claimant2: workq work -q r --on-failure requeue --max-attempts 0 -- true
1 stamped tasks 0-0 for q: 100 fails=1
1 stamped tasks 1-1 for r: 100 fails=1
2 service keeper1: workq work -q q -- true
2 service keeper2: workq work -q r -- true
40 cut claimant1, noticed after 0
40 cut claimant2, noticed after 0
102 queue q has 0 tasks
102 tasks 0-0 have started once
108 tasks 1-1 have started 2 times
210 tasks 1-1 are done once
211 signal TERM to claimant1
211 signal TERM to claimant2
211 signal TERM to keeper1
211 signal TERM to keeper2
