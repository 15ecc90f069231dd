# A drain and a wait lose their connections while they wait for a reader. Neither takes that for the end of the reading.
RabbitMQ 4.0.5
0 queue q default
0 tasks 0-2 for q: 0.1
1 read 2 from q for 25
2 run worker: workq work -q q --drain -- true
2 run wait: workq wait q --timeout 100s
8 cut worker, noticed after 0
10 cut wait, noticed after 0
28 tasks 0-2 are done once
28 worker has ended with 0
45 wait has ended with 0
