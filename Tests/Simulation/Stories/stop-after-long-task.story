# A task takes longer than the broker waits for its acknowledgement, and its worker stops after it: its run counts.
#
# The worker left it in the queue, so that the next one did the same, and it was never done.
RabbitMQ 3.10.8
0 queue q quorum
0 run worker: workq work -q q --count 1 --obey-consumer-timeout -- true
1 tasks 0-0 for q: 2400
3000 tasks 0-0 are done once
