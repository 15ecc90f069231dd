# A keeper is cut six times, and the full queue refuses the copies that should replace the redeliveries of the claimed task.
# The keeper keeps each redelivery, instead of starting it beside the claimant's run.
RabbitMQ 4.0.5
0 queue q default
0 policy for q: max-length 5 for 1000
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 300
2 service keeper: workq work -q q -j 2 -- true
40 cut claimant, noticed after 0
45 tasks 1-90 for q: 7
60 cut keeper, noticed after 0
80 cut keeper, noticed after 0
100 cut keeper, noticed after 0
120 cut keeper, noticed after 0
140 cut keeper, noticed after 0
160 cut keeper, noticed after 0
310 tasks 0-0 have started once
310 tasks 0-0 are done once
600 signal TERM to claimant
600 signal TERM to keeper
