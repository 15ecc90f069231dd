# A task outlasts the consumer timeout on two workers, and fails on both. The first failure must count, so that the task gets its
# retry, which succeeds.
RabbitMQ 3.10.8
0 queue q classic
0 service first: workq work -q q --obey-consumer-timeout -- true
0 service second: workq work -q q --obey-consumer-timeout -- true
1 run publisher: workq publish --lines -q q < tasks 0-0: 2400 fails=2
9500 tasks 0-0 are done at most 2 times
9501 signal TERM to first
9501 signal TERM to second
