# The first signal reaches a worker that has reached its --max-time, and waits for the broker. The worker may die of
# that signal.
RabbitMQ 4.3.6, latency 0.01-0.1, 1% up to 20, confirms 0.0001-0.01, quorum by default, seed 91002245
0 queue q classic
0 service worker: workq work -q q -j 5 --prefetch 50 --max-time 30s -- true
7.469 tasks 32-36 for q: 0.001-0.1 fails=10%
7.472 tasks 38-99 for q: 0.001-0.1 fails=50% stubborn=50%
8.471 tasks 5-9 for q: 0.001-0.1 fails=10%
10.673 tasks 21-25 for q: 0.001-0.1 fails=10%
11.96 run pause0: workq pause q -- sleep 1
12.96 kill pause0 within 0 calls
21.185 tasks 15-19 for q: 0.001-0.1 fails=50%
30.603 signal TERM to worker
