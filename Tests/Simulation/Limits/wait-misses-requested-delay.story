# A command requests an unusual retry delay, and its worker is killed before it has listed that retry queue.
RabbitMQ 3.10.8, latency 0.01-0.1, 1% up to 0.1, confirms 0.0001-0.01, quorum by default, seed 94026183
0 queue q classic
21.128 tasks 0-0 for q: 0.001-20 fails=50% parks=5% stubborn=50% busy=20
21.13 service worker0: workq work -q q -- true
21.156 run wait0: workq wait q
26.328 kill worker0 within 4 calls
