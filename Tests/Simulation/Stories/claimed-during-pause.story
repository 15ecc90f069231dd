# Paused workers keep each other's tasks after an outage.
RabbitMQ 4.0.5
0 queue q quorum
0 service a: workq work -q q -- true
0 service b: workq work -q q -- true
0 service c: workq work -q q -- true
0 service d: workq work -q q -- true
1 stamped tasks 0-3 for q: 100-200
10 run pause: workq pause q -- sleep 1
40 cut a, noticed after 0
40 cut b, noticed after 0
40 cut c, noticed after 0
40 cut d, noticed after 0
215 pause has ended with 0
215 tasks 0-3 have started once
215 tasks 0-3 are done once
216 signal TERM to a
216 signal TERM to b
216 signal TERM to c
216 signal TERM to d
