# Paused workers finish their tasks, and requeue those that have not started. They hear of a pause after a second. After at most two more,
# that of the quorum queue holds a task, to keep the queue in use.
RabbitMQ 3.10.8
0 queue c classic
0 queue q quorum
0 tasks 0-3 for c: 5
0 tasks 10-13 for q: 5
0 run classic: workq work -q c --prefetch 3 -- true
0 run quorum: workq work -q q --prefetch 3 -- true
1.2 run pause-c: workq pause c
1.2 run pause-q: workq pause q
10 signal TERM to classic
10 signal TERM to quorum
10.5 signal INT to pause-c
10.5 signal INT to pause-q
