# A quorum queue counts the consumer on a worker's cut connection, and has forgotten the worker's new consumer. One
# consumer and one reply look complete to `wait`.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.0001-0.01, quorum by default, seed 94030602
0 service worker0: workq work -q q -- true
12.253 cut worker0, noticed after 29
23.887 tasks 0-0 for q: 0.001-20 fails=10%
23.895 run wait1: workq wait q
30.819 cut wait1, noticed after 0
34.098 forget the consumers of q
