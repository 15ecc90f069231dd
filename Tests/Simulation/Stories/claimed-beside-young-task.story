# A worker whose own task began ten seconds ago cannot know that its tasks are short, so it waits for the claim.
RabbitMQ 3.10.8
0 queue q classic
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 100
2 service keeper: workq work -q q -j 2 -- true
40 stamped tasks 1-1 for q: 60
50 cut claimant, noticed after 0
110 tasks 0-1 have started once
110 tasks 0-1 are done once
111 signal TERM to claimant
111 signal TERM to keeper
