# A worker holds two tasks whose copies the broker has refused, and loses its connection. It must hold the redelivery of task 0
# without running it again. Task 1 has no timestamp, so the worker cannot tell its redelivery from an equal task, and runs it.
# The broker notices the second loss late. By then the worker has discarded the old failures, and both tasks run again.
RabbitMQ 4.0.5
0 queue q quorum
0 run publisher: workq publish --lines -q q < tasks 0-0: 0.1 fails=1
1 tasks 1-1 for q: 0.1 fails=2
1 limit messages to 10 bytes for 200
2 run first: workq work -q q -- true
10 first holds task 0 after 1 run
10 first holds task 1 after 1 run
11 cut first, noticed after 0
60 first holds task 0 after 1 run
60 first holds task 1 after 2 runs
61 cut first, noticed after 20
120 tasks 0-1 are done once
121 signal TERM to first
