# A retry queue does not answer. The drain counts again, and gives up with 75 only after 30 seconds.
RabbitMQ 4.3.6
0 queue q default
0 tasks 0-0 for q: 0.1 fails=1
1 run first: workq work -q q --drain --wait-for-retries --retry-delay 1s -- true
10 mute q.retry.1000ms for 15
11 run patient: workq work -q q --drain -- true
40 patient has ended with 0
50 mute q.retry.1000ms for 100
51 run unlucky: workq work -q q --drain -- true
85 unlucky has ended with 75
85 unlucky has said they could not be counted for 30 s
