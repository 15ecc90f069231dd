# A dozen drains and a dozen waits end together over a slow network. None takes another for a reader, or waits long for it.
RabbitMQ 4.3.6, latency 0.025-0.03
0 queue q default
1 run worker1: workq work -q q --drain -- true
1 run worker2: workq work -q q --drain -- true
1 run worker3: workq work -q q --drain -- true
1 run worker4: workq work -q q --drain -- true
1 run worker5: workq work -q q --drain -- true
1 run worker6: workq work -q q --drain -- true
1 run worker7: workq work -q q --drain -- true
1 run worker8: workq work -q q --drain -- true
1 run worker9: workq work -q q --drain -- true
1 run worker10: workq work -q q --drain -- true
1 run worker11: workq work -q q --drain -- true
1 run worker12: workq work -q q --drain -- true
2.5 worker1 has ended with 0
2.5 worker2 has ended with 0
2.5 worker3 has ended with 0
2.5 worker4 has ended with 0
2.5 worker5 has ended with 0
2.5 worker6 has ended with 0
2.5 worker7 has ended with 0
2.5 worker8 has ended with 0
2.5 worker9 has ended with 0
2.5 worker10 has ended with 0
2.5 worker11 has ended with 0
2.5 worker12 has ended with 0
5 run wait1: workq wait q
5 run wait2: workq wait q
5 run wait3: workq wait q
5 run wait4: workq wait q
5 run wait5: workq wait q
5 run wait6: workq wait q
5 run wait7: workq wait q
5 run wait8: workq wait q
5 run wait9: workq wait q
5 run wait10: workq wait q
5 run wait11: workq wait q
5 run wait12: workq wait q
10 wait1 has ended with 0
10 wait2 has ended with 0
10 wait3 has ended with 0
10 wait4 has ended with 0
10 wait5 has ended with 0
10 wait6 has ended with 0
10 wait7 has ended with 0
10 wait8 has ended with 0
10 wait9 has ended with 0
10 wait10 has ended with 0
10 wait11 has ended with 0
10 wait12 has ended with 0
