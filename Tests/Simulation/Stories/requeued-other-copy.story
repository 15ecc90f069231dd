# A crash leaves two copies of a task. One worker runs and acks one copy, and a stopping worker then requeues the other.
RabbitMQ 3.10.8, latency 0.00001-0.00002, 1% up to 20, confirms 0.001-1, seed 70005725
0 queue q classic
0 service worker: workq work -q q -j 5 --batch 10 -- true
0.12 tasks 0-4 for q: 1-600 fails=50% parks=5% stubborn=50% busy=20
0.614 tasks 5-9 for q: 0.001-0.01 fails=10% stubborn=50% busy=20
0.733 tasks 30-30 for q: 0.1 kills
0.853 tasks 10-29 for q: 0.001-0.01 fails=10%
24 signal TERM to worker
24.5 service next: workq work -q q -- true
