# Drains that run each other's retries do not take these for left work.
RabbitMQ 4.0.5
0 queue q default
0 tasks 0-9 for q: 0.5-1 fails=1
0 tasks 10-29 for q: 0.5-1
1 run a: workq work -q q --drain --retry-delay 1s -- true
1 run b: workq work -q q --drain --retry-delay 1s -- true
2 run c: workq work -q q --drain --wait-for-retries --retry-delay 1s -- true
45 a has ended with 0
45 b has ended with 0
45 c has ended with 0
45 tasks 0-29 are done once
