# Busy workers swap their redeliveries, and none runs the task of another when its own task has ended.
RabbitMQ 3.10.8
0 queue q classic
0 service a: workq work -q q -- true
0 service b: workq work -q q -- true
0 service c: workq work -q q -- true
0 service d: workq work -q q -- true
1 stamped tasks 0-3 for q: 50-200
20 restart for 5
210 tasks 0-3 have started once
210 tasks 0-3 are done once
211 signal TERM to a
211 signal TERM to b
211 signal TERM to c
211 signal TERM to d
