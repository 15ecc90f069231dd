# The deletion of a quorum queue gives a worker internal errors, so it does not reply for 30 seconds. `wait` ends with 75.
RabbitMQ 4.0.5, latency 0.00005-0.001, confirms 0.0001-0.01, quorum by default, seed 40057299
0 service worker0: workq work -q q -- true
3157.961 delete q
3159.827 run wait0: workq wait q
