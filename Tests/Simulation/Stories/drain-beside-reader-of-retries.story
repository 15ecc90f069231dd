# A reader holds a drain's retry beyond its time. The drain waits for the reader, and runs the retry.
#
# The drain took the overdue retry for one that another worker had run, and ended with 0.
RabbitMQ 4.3.6
0 queue q default
0 tasks 0-0 for q: 0.1 fails=1
0 tasks 1-1 for q: 10
1 run worker: workq work -q q --drain --retry-delay 4s -- true
3 read 1 from q.retry.4000ms for 20
30 tasks 0-1 are done once
30 worker has ended with 0
