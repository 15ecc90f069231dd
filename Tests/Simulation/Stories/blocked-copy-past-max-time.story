# Past its limit, a worker keeps all tasks that one more requeue would drop, and starts none.
#
# The copy of task 0 is sent, task 1 runs and fails, and the copies of the others time out before they are sent.
RabbitMQ 4.0.5
0 queue q quorum
1 tasks 0-3 for q: 20 fails=1
2 take 4 from q for 0.1
3 take 4 from q for 0.1
4 take 4 from q for 0.1
5 take 4 from q for 0.1
6 take 4 from q for 0.1
7 take 4 from q for 0.1
8 take 4 from q for 0.1
9 take 4 from q for 0.1
10 take 4 from q for 0.1
11 take 4 from q for 0.1
12 take 4 from q for 0.1
13 take 4 from q for 0.1
14 take 4 from q for 0.1
15 take 4 from q for 0.1
16 take 4 from q for 0.1
17 take 4 from q for 0.1
18 take 4 from q for 0.1
19 take 4 from q for 0.1
20 take 4 from q for 0.1
21 take 4 from q for 0.1
50 alarm for 3000
100 run worker: workq work -q q --prefetch 4 --max-time 15s -- true
3000 worker has said staying
3000 queue q has 4 tasks
3055 worker has ended with 0
3055 tasks 2-3 have started 0 times
3100 queue q has 4 tasks
