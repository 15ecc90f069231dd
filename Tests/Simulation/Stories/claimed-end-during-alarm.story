# During an alarm, a connection gets one message through. The notices that settle tasks must not queue behind it.
RabbitMQ 3.10.8, latency 0.0001-0.01
0 queue q classic
0 service claimant: workq work -q q -j 6 -- true
1 stamped tasks 0-5 for q: 100-100.2
2 service keeper: workq work -q q -j 6 -- true
40 cut claimant, noticed after 0
90 alarm for 120
200 tasks 0-5 have started once
200 tasks 0-5 are done once
220 signal TERM to claimant
220 signal TERM to keeper
