# The queue has forgotten one worker, which still replies, and the other worker does not reply. So `wait` cannot see its tasks.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.0001-0.01, quorum by default, seed 2743242
0 service worker0: workq work -q q --also r --batch 10 -- true
0 service worker1: workq work -q q --batch 10 --batch-wait 0.1s -- true
0.027 forget the consumers of q
0.121 tasks 0-29 for q: 0.001-20 crashes=5%
0.193 cut worker0, noticed after 0.2
0.509 run wait0: workq wait q r
0.531 break q for 30
