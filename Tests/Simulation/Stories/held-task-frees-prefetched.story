# A task that is prefetched behind a long one is held, too, but returns to its queue after 15 minutes, for an idle worker.
RabbitMQ 3.10.8
0 queue q classic
0 run busy: workq work -q q --prefetch 2 -- true
1 tasks 0-0 for q: 2400
2 tasks 1-1 for q: 0.1
10 run idle: workq work -q q --worker-priority 1 -- true
950 tasks 1-1 are done once
951 signal TERM to idle
2500 tasks 0-0 are done once
2501 signal TERM to busy
