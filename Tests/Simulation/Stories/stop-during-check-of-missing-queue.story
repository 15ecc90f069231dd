# A drain is stopped while it checks whether tasks may return to its missing queue. It must die of the signal, and not exit with 75.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, seed 238102928
0.394 service worker: workq work -q q --drain -- true
0.93 signal TERM to worker
