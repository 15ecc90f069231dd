# A pause waited for the declare of a marker whose node was dead, and let the workers' leases expire meanwhile.
RabbitMQ 4.0.5
0 queue q quorum
0 run worker: workq work -q q -- true
5 run pause: workq pause q --quiet -- sleep 100
10 mute q.worker.0 for 200
12 tasks 0-3 for q: 0.1
30 pause has said workers that start or reconnect during the pause may run tasks
104 tasks 0-3 have started 0 times
112 pause has ended with 0
112 pause has not said tasks may have started
112 tasks 0-3 are done once
300 signal TERM to worker
