# --max-time and --idle-timeout end a drain's wait for its old connection with 0.
RabbitMQ 4.0.5
0 queue q quorum
0 queue r quorum
0 tasks 0-9 for q: 1
0 tasks 10-19 for r: 1
1 run timed: workq work -q q --drain --prefetch 5 --max-time 60s -- true
1 run idle: workq work -q r --drain --prefetch 5 --idle-timeout 30s -- true
3.5 cut timed, noticed after 1000
3.5 cut idle, noticed after 1000
70 timed has ended with 0
100 idle has ended with 0
