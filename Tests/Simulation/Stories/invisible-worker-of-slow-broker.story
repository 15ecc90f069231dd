# A latency spike holds up a task and the requests of `wait` on their way to a worker, which then cancels its consumer.
RabbitMQ 3.10.8, latency 0.00005-0.001, 1% up to 20, confirms 0.0001-0.01, seed 60007155
0 service worker0: workq work -q q -- true
2.209 tasks 0-0 for q: 0.001-0.5
7.898 run wait1: workq wait q
11.809 signal TERM to worker0
