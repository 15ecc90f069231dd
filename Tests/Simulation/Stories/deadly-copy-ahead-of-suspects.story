# A worker with --also has no room for the copies of suspects. It used to take back their recorded starts, after which
# the copies of the poison message multiplied without end.
RabbitMQ 3.10.8, latency 0.00005-0.001, confirms 0.001-1, seed 93047161
0 queue q quorum
30.815 tasks 0-2 for q: 0.001-1 stubborn=50%
41.006 tasks 3-3 for q: 0.1 kills
41.132 service worker: workq work -q q --also r --batch 10 --drain -- true
47.565 run pause0: workq pause r -- sleep 60
