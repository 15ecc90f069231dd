# Two equal tasks are redelivered, and only one of them has a claimant. One run acks one of them, and the other starts when
# the claim has named its twin for a minute.
RabbitMQ 3.10.8
0 queue q classic
0 service claimant: workq work -q q --prefetch 2 -- true
1 stamped tasks 0-0 for q: 200
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -j 2 -- true
40 cut claimant, noticed after 0
90 tasks 0-0 have started once
115 tasks 0-0 have started 2 times
205 queue q has 1 tasks
320 queue q has 0 tasks
321 signal TERM to claimant
321 signal TERM to keeper
