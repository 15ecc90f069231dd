# With a single active consumer, no other worker starts a task beside a running one, although a copy waits for an alarm to end.
#
# The worker renewed its subscription to free the job of the failed task, and so made the next worker the active consumer.
RabbitMQ 4.0.5
0 run declare: workq declare q --type quorum --single-active-consumer
1 service worker: workq work -q q -j 2 -- true
2 service next: workq work -q q -j 2 -- true
3 tasks 0-0 for q: 100
3 tasks 1-1 for q: 5 fails=1
4 tasks 2-5 for q: 10
5 alarm for 600
200 tasks 2-5 are done once
