# A worker that has reached its idle timeout is stopped while it creates the queue of --then. It must not die of the signal.
RabbitMQ 4.3.6, latency 0.00001-0.00002, 1% up to 0.1, confirms 0.001-1, quorum by default, seed 238102876
0 queue q default
0 service worker: workq work -q q --idle-timeout 1s --then next -- true
1.304 signal TERM to worker
