# The run ends while the keeper has two equal tasks. The keeper acks one, and starts the other.
RabbitMQ 3.10.8
0 queue q classic
0 service claimant: workq work -q q --prefetch 2 -- true
1 stamped tasks 0-0 for q: 50
1 stamped tasks 0-0 for q: 50
2 service keeper: workq work -q q -j 2 -- true
40 cut claimant, noticed after 0
52 queue q has 1 tasks
52 tasks 0-0 have started 2 times
53 signal TERM to claimant
53 signal TERM to keeper
