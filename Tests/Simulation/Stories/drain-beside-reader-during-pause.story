# A pause begins while a drain waits for a reader, and outlasts both the reader and the drain's 30 seconds. The drain runs the
# returned tasks after the pause.
RabbitMQ 4.3.6
0 queue q classic
0 tasks 0-2 for q: 0.1
1 read 2 from q for 20
2 run worker: workq work -q q --drain -- true
8 run pause: workq pause q -- sleep 40
45 queue q has 2 tasks
55 tasks 0-2 are done once
55 worker has ended with 0
