# The claimant retries and parks, once, and the keeper only acks.
RabbitMQ 3.10.8
0 queue q quorum
0 service a: workq work -q q --max-attempts 2 --retry-delay 1s -- true
0 service b: workq work -q q --max-attempts 2 --retry-delay 1s -- true
0 service c: workq work -q q --max-attempts 2 --retry-delay 1s -- true
0 service d: workq work -q q --max-attempts 2 --retry-delay 1s -- true
1 stamped tasks 0-0 for q: 100 fails=1
1 stamped tasks 1-2 for q: 100 fails=2
40 cut a, noticed after 0
40 cut b, noticed after 0
40 cut c, noticed after 0
40 cut d, noticed after 0
150 cut a, noticed after 0
150 cut b, noticed after 0
150 cut c, noticed after 0
150 cut d, noticed after 0
220 tasks 0-2 have started 2 times
220 tasks 0-0 are done once
220 queue q.failed has 2 tasks
220 queue q has 0 tasks
221 signal TERM to a
221 signal TERM to b
221 signal TERM to c
221 signal TERM to d
