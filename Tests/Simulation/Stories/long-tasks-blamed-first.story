# Long tasks run beside a task that kills its workers. Each crash counts against the first of them, until its last start, which
# runs without the other suspects.
#
# The long tasks used to be parked, too.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.001-1, quorum by default, seed 50000470
0 service worker: workq work -q q -j 20 -- true
11.205 tasks 0-7 for q: 600-3000
13.096 tasks 30-30 for q: 0.1 kills
30000 tasks 0-7 are done once
30000 queue q.failed has 1 tasks
30001 signal TERM to worker
