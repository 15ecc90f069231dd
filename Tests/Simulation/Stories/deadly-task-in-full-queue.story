# A full queue refuses the copies of a task that kills its workers. The task is parked before the delivery limit drops it, and the
# tasks that run beside it are not.
#
# It used to block the queue for good.
RabbitMQ 4.0.5
0 queue q default
0 policy for q: delivery-limit 5
0 policy for q: max-length 5 for 600
1 tasks 1-2 for q: 70
1 tasks 0-0 for q: 0.1 kills
1 tasks 3-40 for q: 2
2 service worker: workq work -q q -j 4 -- true
300 tasks 0-0 have started at most 5 times
300 tasks 1-40 are done once
300 queue q.failed has 1 tasks
301 signal TERM to worker
