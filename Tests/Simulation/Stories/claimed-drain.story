# A drain stays for a kept task, and runs that task when its claimant has died.
RabbitMQ 4.0.5
0 queue q quorum
0 stamped tasks 0-0 for q: 200
0 run claimant: workq work -q q --drain -- true
1 stamped tasks 1-1 for q: 80
2 run keeper: workq work -q q --drain -j 2 -- true
40 cut claimant, noticed after 0
55 kill claimant
400 tasks 0-1 are done once
