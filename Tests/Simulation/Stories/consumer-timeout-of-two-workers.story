# A task takes longer than the broker's consumer timeout of 30 minutes, and two workers get it in turn. It ends when it returns
# to the first worker, whose result is 20 minutes old by then.
RabbitMQ 3.10.8
0 queue q classic
0 service first: workq work -q q --obey-consumer-timeout -- true
0 service second: workq work -q q --obey-consumer-timeout -- true
1 run publisher: workq publish --lines -q q < tasks 0-0: 2400
3900 tasks 0-0 are done at most 2 times
3901 signal TERM to first
3901 signal TERM to second
