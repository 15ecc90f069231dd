# A copy is confirmed after its original's session has ended. The old delivery tag must not ack a task of the new session.
RabbitMQ 4.0.5
0 queue q quorum
0 service worker: workq work -q q -j 2 --on-failure park -- true
1 tasks 0-0 for q: 10 fails=1
5 alarm for 30
20 close a channel of worker
36 tasks 1-1 for q: 100
100 queue q has 1 tasks
100 queue q.failed has 1 tasks
150 tasks 1-1 are done once
151 signal TERM to worker
