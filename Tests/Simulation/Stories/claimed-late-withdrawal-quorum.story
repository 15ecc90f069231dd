# The claimant gets its task back, and loses its connection again before it has withdrawn its claim. The withdrawal reaches the
# keeper after the next redelivery, and made the keeper start the task.
RabbitMQ 4.0.5, latency 0.05-0.05
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 100
5 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 cut claimant, noticed after 0
50.1 cut keeper, noticed after 0
50.9 cut claimant, noticed after 0
110 tasks 0-0 have started once
110 tasks 0-0 are done once
111 signal TERM to claimant
111 signal TERM to keeper
