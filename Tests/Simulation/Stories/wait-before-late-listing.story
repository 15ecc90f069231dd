# A drain schedules a retry with an unusual delay, and exits. Over a slow network, it lists the retry queue only after
# the last search of `wait`.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.0001-0.01, seed 92041797
0 queue q quorum
0.057 tasks 0-0 for q: 0.001-0.01 fails=50% crashes=5%
0.088 run wait0: workq wait q
0.557 service worker0: workq work -q q --retry-delay 3s --drain -- true
2.257 service worker1: workq work -q q --batch 10 --batch-wait 5s --drain -- true
