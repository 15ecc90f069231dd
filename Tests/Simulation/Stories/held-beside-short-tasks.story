# A task of 70 minutes runs once, while short tasks beside it succeed, fail and are retried, and a second long task begins.
RabbitMQ 3.10.8
0 queue q classic
0 service first: workq work -q q -j 3 -- true
1 tasks 0-0 for q: 4200
20 tasks 1-8 for q: 1-20 fails=1
1000 tasks 9-9 for q: 2400
1100 service second: workq work -q q -- true
3300 tasks 10-15 for q: 0.1 fails=1
4300 tasks 0-15 are done once
4301 signal TERM to first
4301 signal TERM to second
