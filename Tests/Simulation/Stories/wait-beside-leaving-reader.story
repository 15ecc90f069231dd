# A reader returns a task between a wait's last count and its look at the readers' lock, and a worker gets the task at once.
#
# A wait that looked for readers only at the end of its counts ended with 0.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.0001-0.01, seed 40998
0 queue q quorum
0.428 tasks 0-0 for q: 0.001-3 fails=50% crashes=5%
0.429 run wait1: workq wait q
0.431 read 30 from q for 6.1
0.528 service worker0: workq work -q q -j 5 --max-attempts 3 --retry-delay 0.1s --resident --drain -- true
14.428 run retry0: workq retry q
14.437 run wait0: workq wait q
200.429 signal TERM to wait1
214.437 signal TERM to wait0
400.428 signal TERM to worker0
