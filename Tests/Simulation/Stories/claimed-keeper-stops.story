# A stopping keeper puts the task back, and tells the claimant, which takes it although it is stopping itself.
RabbitMQ 3.10.8
0 queue q classic
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 signal TERM to claimant
60 signal TERM to keeper
61 keeper has ended with 0
62 service next: workq work -q q -- true
202 claimant has ended with 0
202 tasks 0-0 have started once
202 tasks 0-0 are done once
203 signal TERM to next
