# A batch times out while its tasks are orphaned. The worker halves the batch only after the redeliveries, and loses no task.
RabbitMQ 4.0.5
0 queue q quorum
0 stamped tasks 0-3 for q: 60
1 service worker: workq work -q q --batch 4 --timeout 5s --max-attempts 1 -- true
3 cut worker, noticed after 50
50 tasks 0-3 have started once
200 queue q has 0 tasks
200 queue q.failed has 4 tasks
201 signal TERM to worker
