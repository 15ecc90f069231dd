# A task takes longer than the broker waits for its acknowledgement: its run counts.
#
# It ran again and again, two at a time, and was never done.
RabbitMQ 3.10.8
0 queue q classic
0 service worker: workq work -q q -j 2 --obey-consumer-timeout -- true
1 tasks 0-0 for q: 2400
20000 signal TERM to worker
