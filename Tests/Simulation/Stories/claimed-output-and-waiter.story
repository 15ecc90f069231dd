# The output of a claimed task is published once, and the waiting publisher hears of the task's end.
RabbitMQ 4.0.5, confirms 0.1-0.5
0 queue q quorum
0 queue outputs quorum
0 service claimant: workq work -q q --then outputs -- true
1 run publisher: workq publish --lines -q q --wait < tasks 0-0: 100
2 service keeper: workq work -q q --then outputs -- true
40 cut claimant, noticed after 0
50 keeper has said running elsewhere
105 queue outputs has 1 tasks
105 queue q has 0 tasks
105 tasks 0-0 have started once
105 claimant has not said may run again
200 run next: workq work -q outputs --drain -- true
201 signal TERM to claimant
201 signal TERM to keeper
