# The first keeper is lost at once, and the next one has missed the first claim. Although a keeper has answered, the claimant
# repeats its claim soon enough for the next keeper, so the task starts only once.
RabbitMQ 4.0.5
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 100
2 run first: workq work -q q --worker-priority 2 -- true
2 service second: workq work -q q --worker-priority 1 -- true
39.9 silence second for 1
40 cut claimant, noticed after 0
41.5 kill first
60 second has said running elsewhere
102 tasks 0-0 have started once
102 tasks 0-0 are done once
103 signal TERM to claimant
103 signal TERM to second
