# A task moves from one named queue to the other, to a new worker that neither replies yet nor consumes any more.
RabbitMQ 3.10.8
0 queue q classic
0 queue r classic
0 service first: workq work -q q --then r -- true
2 tasks 0-0 for q: 4
2.1 run wait: workq wait r q
6 run second: workq work -q r --count 1 -- true
14 wait has ended with 0
14 tasks 100000-100000 are done once
14 signal TERM to first
