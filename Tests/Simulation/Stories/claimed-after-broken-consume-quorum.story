# After a reconnect, basic.consume makes the broker close the connection while the control queue is being declared. The worker
# blamed its control queue, and never claimed a task again.
RabbitMQ 3.10.8, latency 0.001-0.001
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 100
5 service keeper: workq work -q q -- true
40 break q for 1
40 cut claimant, noticed after 0
110 tasks 0-0 have started once
110 tasks 0-0 are done once
111 signal TERM to claimant
111 signal TERM to keeper
