# A long task runs through six cuts, and the full queue refuses the copies that should replace its redeliveries. Each
# redelivery returns to the run, instead of starting beside it.
RabbitMQ 4.0.5
0 queue q default
0 policy for q: max-length 5 for 1000
0 service worker: workq work -q q -j 2 -- true
1 stamped tasks 0-0 for q: 200
2 tasks 1-60 for q: 7
20 cut worker, noticed after 0
40 cut worker, noticed after 0
60 cut worker, noticed after 0
80 cut worker, noticed after 0
100 cut worker, noticed after 0
120 cut worker, noticed after 0
210 tasks 0-0 have started once
210 tasks 0-0 are done once
400 signal TERM to worker
