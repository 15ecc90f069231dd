# The copy of a task that is suspected of a crash is confirmed late. The wait for that copy does not use up a short --max-time.
RabbitMQ 4.0.5, confirms 20-20
0 queue q classic
0 tasks 0-0 for q: 100
0 tasks 1-3 for q: 0.1
0 run first: workq work -q q --prefetch 10 -- true
1 kill first
2 run second: workq work -q q --prefetch 10 -- true
3 kill second
4 run third: workq work -q q --prefetch 10 --max-time 1s -- true
4.4 tasks 1-3 have started 0 times
5 tasks 1-3 are done once
