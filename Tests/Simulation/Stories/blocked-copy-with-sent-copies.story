# A worker that stayed for one task requeued the others although their copies were sent, so each of them ran twice.
RabbitMQ 4.0.5
0 queue q quorum
1 tasks 0-0 for q: 0.1
2 take 1 from q for 0.1
3 take 1 from q for 0.1
4 take 1 from q for 0.1
5 take 1 from q for 0.1
6 tasks 1-5 for q: 0.1
7 take 6 from q for 0.1
8 take 6 from q for 0.1
9 take 6 from q for 0.1
10 take 6 from q for 0.1
11 take 6 from q for 0.1
12 take 6 from q for 0.1
13 take 6 from q for 0.1
14 take 6 from q for 0.1
15 take 6 from q for 0.1
16 take 6 from q for 0.1
17 take 6 from q for 0.1
50 alarm for 1000
100 run worker: workq work -q q --drain -j 6 -- true
1000 worker has said staying
1200 worker has ended with 0
1200 tasks 0-5 are done once
