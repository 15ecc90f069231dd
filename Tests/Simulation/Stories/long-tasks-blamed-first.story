# Long tasks run beside a task that kills its workers. Each crash counts against the first of them, until that one is parked.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.001-1, quorum by default, seed 50000470
0 service worker: workq work -q q -j 20 -- true
11.205 tasks 0-7 for q: 600-3000
13.096 tasks 30-30 for q: 0.1 kills
