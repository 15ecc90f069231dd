# A worker that stays for one task still requeues its other tasks, which a second worker runs during the alarm.
RabbitMQ 4.0.5
0 queue q quorum
1 tasks 0-0 for q: 0.1
2 take 1 from q for 0.1
3 take 1 from q for 0.1
4 take 1 from q for 0.1
5 take 1 from q for 0.1
6 take 1 from q for 0.1
7 take 1 from q for 0.1
8 take 1 from q for 0.1
9 take 1 from q for 0.1
10 take 1 from q for 0.1
11 take 1 from q for 0.1
12 take 1 from q for 0.1
13 take 1 from q for 0.1
14 take 1 from q for 0.1
15 take 1 from q for 0.1
16 take 1 from q for 0.1
17 take 1 from q for 0.1
18 take 1 from q for 0.1
19 take 1 from q for 0.1
20 take 1 from q for 0.1
21 take 1 from q for 0.1
30 tasks 1-4 for q: 0.1 fails=1
50 alarm for 1000
100 run staying: workq work -q q --drain --on-failure requeue -- true
200 run healthy: workq work -q q --drain -- true
250 tasks 1-4 are done once
1055 staying has said requeued 1 task without a run
1055 staying has ended with 1
1055 queue q has 1 tasks
