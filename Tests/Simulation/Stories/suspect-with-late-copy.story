# The copy of a task that is suspected of a crash is confirmed late. The other redelivered tasks wait for two seconds, and do
# not become suspects meanwhile.
RabbitMQ 4.0.5, confirms 20-20
0 queue q classic
0 tasks 0-0 for q: 100
0 tasks 1-9 for q: 0.1
0 service worker: workq work -q q --prefetch 10 -- true
1 kill worker
3 kill worker
5.9 tasks 1-9 have started 0 times
7 tasks 1-9 are done once
