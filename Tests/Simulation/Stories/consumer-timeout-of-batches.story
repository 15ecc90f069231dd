# Batches take longer than the broker's consumer timeout of 30 minutes, on three workers that publish the output to another
# queue. No worker runs a task twice.
RabbitMQ 4.0.5, WORKQ_QUEUE_TYPE=classic
0 queue q quorum
0 service first: workq work -q q --batch 3 --then next --obey-consumer-timeout -- true
0 service second: workq work -q q --batch 3 --then next --obey-consumer-timeout -- true
0 service third: workq work -q q --batch 3 --then next --obey-consumer-timeout -- true
1 run publisher: workq publish --lines -q q < tasks 0-0: 2000
5700 tasks 0-0 are done at most 3 times
5701 signal TERM to first
5701 signal TERM to second
5701 signal TERM to third
