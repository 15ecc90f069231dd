# An earlier run has left a retry with an unusual delay. Of the drains that follow, the last consumer answers for it.
#
# All of them ended with 0 at once.
RabbitMQ 4.3.6, latency 0.025-0.03
0 queue q default
0 tasks 0-0 for q: 0.1 fails=1
1 run first: workq work -q q --count 1 --retry-delay 100s -- true
10 run plain: workq work -q q --drain -- true
14 plain has ended with 75
20 run patient1: workq work -q q --drain --wait-for-retries -- true
20 run patient2: workq work -q q --drain --wait-for-retries -- true
20 run patient3: workq work -q q --drain --wait-for-retries -- true
30 run late: workq work -q q --drain -- true
34 late has ended with 0
110 tasks 0-0 are done once
110 patient1 has ended with 0
110 patient2 has ended with 0
110 patient3 has ended with 0
