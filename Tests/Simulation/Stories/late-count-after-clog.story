# Unconfirmed copies clog the prefetch of a worker with --also, over a network with latency spikes.
#
# The worker used to make room, and to count its queues only at its next wake-up.
RabbitMQ 4.3.6, latency 0.01-0.1, 1% up to 20, confirms 0.0001-0.01, seed 40007871
0 queue q classic
0 queue r classic
0 run worker: workq work -q q -- true
0.021 run tool0: workq retry q
0.331 tasks 30-59 for r: 0.001-1 fails=50%
0.361 run tool2: workq move r q
0.413 tasks 60-89 for q: 0.001-0.01 fails=50%
0.418 break q for 0.7
0.487 tasks 0-29 for q: 0.001-60 fails=50% parks=5% busy=1
0.519 run tool4: workq move q r
0.538 signal TERM to tool4
0.64 kill worker
0.733 run tool3: workq retry q
1.1 run tool5: workq move q.failed r
4.4 run tool1: workq retry q
