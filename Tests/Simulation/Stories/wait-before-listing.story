# A slow broker holds up the listing of a retry queue, and its worker is already exiting. So `wait` cannot know that queue.
RabbitMQ 4.3.6, latency 0.00005-0.001, 1% up to 20, confirms 0.0001-0.01, seed 30008865
0 queue q classic
0.979 tasks 0-0 for q: 0.001-0.5 fails=50% parks=5% crashes=5%
0.981 run wait0: workq wait q
1.011 service worker0: workq work -q q --retry-delay 3s --drain -- true
