# A command requests an unusual retry delay, and its worker is stopped while a slow broker still creates the list of queues.
# The worker gives up its record after two seconds, so the next drain does not find the retry queue.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.001-1, seed 229212004
0 queue q classic
0.207 tasks 1-1 for q: 0.001-0.1 fails=50% busy=20
1.022 service worker: workq work -q q -- true
2.1 signal TERM to worker
