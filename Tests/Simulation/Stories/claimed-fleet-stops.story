# Workers that keep each other's tasks all stop, and each task is still settled.
RabbitMQ 4.0.5
0 queue q quorum
0 service a: workq work -q q -- true
0 service b: workq work -q q -- true
0 service c: workq work -q q -- true
0 service d: workq work -q q -- true
1 stamped tasks 0-3 for q: 100-200
40 restart for 5
80 signal TERM to a
80 signal TERM to b
80 signal TERM to c
80 signal TERM to d
215 tasks 0-3 have started once
215 tasks 0-3 are done once
