# The queue of a kept task is deleted. The run ends once, and nothing is acked in the new queue of that name.
RabbitMQ 4.0.5, WORKQ_QUEUE_TYPE=classic
0 queue q classic
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 100
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 delete q
60 stamped tasks 1-2 for q: 100
270 tasks 0-2 have started once
270 tasks 1-2 are done once
271 signal TERM to claimant
271 signal TERM to keeper
