# The task of a killed worker waits five seconds for a claim, but not in a worker that has just started.
RabbitMQ 3.10.8
0 queue q quorum
0 queue r quorum
0 run first: workq work -q q -- true
0 run second: workq work -q r -- true
1 stamped tasks 0-0 for q: 200
1 stamped tasks 1-1 for r: 200
2 run idle: workq work -q q -- true
30 run new: workq work -q r -- true
40 kill first
40 kill second
40.5 tasks 1-1 have started 2 times
44.5 tasks 0-0 have started once
45.5 tasks 0-0 have started 2 times
46 signal TERM to idle
46 signal TERM to new
