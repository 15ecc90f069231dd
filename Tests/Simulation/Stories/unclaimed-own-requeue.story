# A task that its worker has just requeued does not wait for a claim, although the worker has a long task.
RabbitMQ 4.3.6
0 queue q classic
0 service worker: workq work -q q -j 2 --on-failure requeue --max-attempts 0 -- true
1 stamped tasks 0-0 for q: 60
40 stamped tasks 1-1 for q: 0.1 fails=1
41 tasks 1-1 are done once
62 signal TERM to worker
