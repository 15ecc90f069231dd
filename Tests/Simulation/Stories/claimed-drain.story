# A drain stays for a kept task, and runs that task when its runner has died.
RabbitMQ 4.0.5
0 queue q quorum
0 stamped tasks 0-0 for q: 200
0 run runner: workq work -q q --drain -- true
1 stamped tasks 1-1 for q: 80
2 run keeper: workq work -q q --drain -j 2 -- true
40 cut runner, noticed after 0
55 kill runner
400 tasks 0-1 are done once
