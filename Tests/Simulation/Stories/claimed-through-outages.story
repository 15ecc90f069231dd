# Long tasks run once through cut connections, restarts and a new leader, beside an idle worker.
RabbitMQ 3.10.8
0 queue q quorum
0 service a: workq work -q q -- true
0 service b: workq work -q q -- true
0 service c: workq work -q q -- true
0 service d: workq work -q q -- true
1 stamped tasks 0-2 for q: 600
40 cut a, noticed after 0
40 cut b, noticed after 0
40 cut c, noticed after 0
40 cut d, noticed after 0
100 restart for 45
200 move q
250 cut a, noticed after 0
260 cut b, noticed after 0
300 stop q for 100
610 tasks 0-2 have started once
610 tasks 0-2 are done once
611 signal TERM to a
611 signal TERM to b
611 signal TERM to c
611 signal TERM to d
