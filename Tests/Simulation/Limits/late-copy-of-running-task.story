# A task runs through its fourth outage, and the queue loses its leader just as the worker publishes a copy. The worker gives
# up the copy after 30 seconds, and returns the redelivery to the run. When the copy arrives after all, it starts a second run.
RabbitMQ 4.0.5
0 queue q default
0 service worker: workq work -q q -j 2 -- true
1 stamped tasks 0-0 for q: 200
20 cut worker, noticed after 0
40 cut worker, noticed after 0
60 cut worker, noticed after 0
80 cut worker, noticed after 0
80.0052 stop q for 50
190 tasks 0-0 have started once
500 signal TERM to worker
