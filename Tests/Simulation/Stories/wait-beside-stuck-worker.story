# A request to a muted queue holds up the channel of a new worker, which therefore does not reply. `wait` ends with 75.
RabbitMQ 4.3.6, latency 0.00001-0.00002, confirms 0.0001-0.01, seed 10009473
0 queue q quorum
9.318 service worker0: workq work -q q --drain -- true
9.319 mute q for 16
9.339 run wait1: workq wait q
9.492 mute q for 0.084
