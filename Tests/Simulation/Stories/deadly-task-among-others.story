# Of many tasks that run beside one that kills its workers, only that one is parked.
#
# After each death, the start of one of them was recorded, and mostly it was another's: 91 workers died, and 27 tasks were parked.
RabbitMQ 4.0.5, latency 0.001-0.01
0 queue q quorum
0 service worker: workq work -q q -j 20 -- true
1 tasks 1-30 for q: 1-60
1 tasks 0-0 for q: 0.1 kills
2999 tasks 0-0 have started at most 20 times
2999 tasks 1-30 are done once
2999 queue q.failed has 1 tasks
3000 signal TERM to worker
