# A drain ends although its tasks take longer than the broker waits for their acknowledgements.
RabbitMQ 3.10.8, latency 0.00001-0.00002, confirms 0.001-1, seed 929445
0 queue q quorum
728.19 tasks 0-4 for q: 600-3000 stubborn=50%
3484.498 service worker: workq work -q q --resident --window 10 --drain --grace 30s --obey-consumer-timeout -- true
