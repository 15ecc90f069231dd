# `wait` ends with 78 for a missing queue, 75 at its timeout, 1 for a parked task, and 0 once `retry` has cured that.
RabbitMQ 4.3.6
0 queue q quorum
0 service worker: workq work -q q --max-attempts 1 -- true
2 tasks 0-0 for q: 10 fails=1
3 run missing: workq wait q r
3 run impatient: workq wait q --timeout 5s
3 run patient: workq wait q
15 missing has ended with 78
15 impatient has ended with 75
15 patient has ended with 1
16 run retry: workq retry q
17 run again: workq wait q
30 again has ended with 0
30 signal TERM to worker
