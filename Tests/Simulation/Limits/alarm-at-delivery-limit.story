# An alarm blocks the copy that would reset a delivery count, and further requeues reach a delivery limit of 5.
RabbitMQ 4.0.5, latency 0.00005-0.001, confirms 0.0001-0.01, seed 229234975
0 service worker: workq work -q q --prefetch 4 --metrics /worker.prom --timeout 10s -- true
0 policy for q: delivery-limit 5
7.041 tasks 2-2 for q: 0.1 kills
7.528 alarm for 60
19.933 silence worker for 0.6
19.951 refuse 4 commands of worker
