# Each drain requeued a task whose copy an alarm blocked, until the delivery limit dropped the task.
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
50 alarm for 3000
100 run drain: workq work -q q --drain -- true
150 drain has said requeued 1 task without a run
150 drain has ended with 1
200 run timed: workq work -q q --max-time 5s -- true
250 timed has said requeued 1 task without a run
250 timed has ended with 0
300 run stopped: workq work -q q --drain -- true
310 signal TERM to stopped
320 stopped has not said staying
320 stopped has ended with 143
400 run idle: workq work -q q --idle-timeout 5s -- true
600 idle has said staying
600 signal TERM to idle
610 idle has ended with 0
700 run counted: workq work -q q --count 1 -- true
900 counted has said staying
900 signal TERM to counted
910 counted has ended with 143
1000 run staying: workq work -q q --drain -- true
1200 run next: workq work -q q --drain -- true
1210 next has ended with 0
3100 staying has ended with 0
3100 queue q has 0 tasks
