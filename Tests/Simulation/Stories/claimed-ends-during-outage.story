# Tasks that end during a long outage are settled afterwards, whoever gets their redeliveries.
RabbitMQ 4.3.6
0 queue q quorum
0 service a: workq work -q q -- true
0 service b: workq work -q q -- true
0 service c: workq work -q q -- true
0 service d: workq work -q q -- true
1 stamped tasks 0-2 for q: 60
40 restart for 300
390 tasks 0-2 have started once
390 tasks 0-2 are done once
391 signal TERM to a
391 signal TERM to b
391 signal TERM to c
391 signal TERM to d
