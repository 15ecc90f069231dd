# A retry queue without a leader withholds its confirm, and the worker's message names that queue.
RabbitMQ 3.10.8
0 queue q classic
0 service worker: workq work -q q -- true
1 tasks 0-0 for q: 0.1 fails=1
12 stop q.retry.10000ms for 100
13 tasks 1-1 for q: 0.1 fails=1
60 worker has said publish the copy of task 3 to 'q.retry.10000ms'
60 worker has not said publish copies
200 tasks 0-1 are done at most 4 times
201 signal TERM to worker
