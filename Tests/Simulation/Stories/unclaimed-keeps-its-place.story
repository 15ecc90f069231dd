# A redelivery that awaits a claim keeps its place before the tasks that were prefetched after it.
RabbitMQ 4.0.5
0 run declare: workq declare q --type quorum --single-active-consumer
1 run a: workq work -q q -- true
2 stamped tasks 0-1 for q: 300
3 service b: workq work -q q --prefetch 2 -- true
40 kill a
46 tasks 0-0 have started 2 times
51 signal TERM to b
