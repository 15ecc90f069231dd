# An alarm blocks the copy of a task that is suspected of a crash. The other redelivered tasks do not wait for that copy.
RabbitMQ 4.0.5
0 queue q classic
0 tasks 0-0 for q: 100
0 tasks 1-9 for q: 0.1
0 service worker: workq work -q q --prefetch 10 -- true
1 kill worker
3 kill worker
3.5 alarm for 300
5 tasks 1-9 are done once
