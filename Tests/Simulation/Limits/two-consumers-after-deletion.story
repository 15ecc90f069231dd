# A queue is deleted and created again while a worker with --also renews its subscription. The worker then has two
# consumers, of which `wait` takes one for another program.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.0001-0.01, seed 94047177
0 queue r classic
0 service worker0: workq work -q q --also r -- true
0 service worker1: workq work -q q --also r -j 5 -- true
47.282 tasks 0-1 for q: 0.001-0.5 parks=5%
47.284 delete q
47.3 run wait1: workq wait q r
