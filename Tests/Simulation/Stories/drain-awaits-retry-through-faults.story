# A drain waits for the retry of an earlier run through a cut, a silence, a reader of the retry queue and a pause.
RabbitMQ 4.0.5
0 queue q classic
0 tasks 0-0 for q: 0.1 fails=1
1 run first: workq work -q q --count 1 --retry-delay 300s -- true
10 run drain: workq work -q q --drain --wait-for-retries -- true
12 drain has said waiting for 1 task of 'q' that another run has scheduled for retry
20 cut drain, noticed after 0
40 silence drain for 15
120 read 1 from q.retry.300000ms for 20
200 run pause: workq pause q -- sleep 12
310 tasks 0-0 are done once
310 drain has ended with 0
