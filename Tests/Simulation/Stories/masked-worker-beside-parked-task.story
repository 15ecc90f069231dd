# A masked worker hides its own task from `wait`, but not the task that is parked.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.0001-0.01
0 queue q quorum
0 service forgotten: workq work -q q -- true
1 tasks 0-0 for q: 0.1 parks=100%
2 forget the consumers of q
2.1 service masked: workq work -q q --no-control -- true
3 tasks 1-1 for q: 100
4 run wait: workq wait q
30 wait has ended with 1
