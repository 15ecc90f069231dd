# The caller of a claimed task gets its reply.
RabbitMQ 4.0.5
0 queue q classic
0 service claimant: workq work -q q --reply -- true
1 run caller: workq call --lines -q q --timeout 300s < tasks 0-0: 100
2 service keeper: workq work -q q --reply -- true
40 cut claimant, noticed after 0
50 keeper has said running elsewhere
105 caller has ended with 0
105 tasks 0-0 have started once
105 tasks 0-0 are done once
106 signal TERM to claimant
106 signal TERM to keeper
