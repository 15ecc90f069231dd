# The broker closes the channel of `peek` with a consumer timeout, for which 78 is the right exit code.
RabbitMQ 4.3.6, latency 0.00001-0.00002, 1% up to 20, confirms 0.0001-0.01, seed 60048570
0 queue q classic
0 queue r classic
0 service worker: workq work -q q -- true
0.16 tasks 0-0 for r: 0.001-0.01 fails=50% stubborn=50%
0.312 run tool5: workq move q.failed r
0.805 run tool3: workq retry q
0.974 run tool4: workq retry q
0.999 run tool2: workq peek r
1.062 close a channel of tool2
