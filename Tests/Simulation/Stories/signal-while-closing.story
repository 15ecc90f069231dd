# A worker has reached its --max-time, and waits for a silent broker. Its first signal ends that wait, as a second signal would.
RabbitMQ 3.10.8, latency 0.00001-0.00002, confirms 0.0001-0.01, quorum by default, seed 20023352
0 service worker: workq work -q q --max-time 30s --metrics /worker.prom -- true
5.646 kill worker within 2 calls
28.504 tasks 2-2 for q: 0.001-1 fails=10%
28.912 silence worker for 57
66.5 signal TERM to worker
