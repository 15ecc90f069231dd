# A worker with --also has cancelled its consumer of a classic queue, and is cut off before its first reply. So `wait` cannot see
# its tasks.
RabbitMQ 3.10.8, latency 0.00001-0.00002, confirms 0.001-1, seed 11004285
0 service worker1: workq work -q q --also r -j 5 -- true
12.731 tasks 30-39 for r: 0.001-0.5 fails=50%
12.749 mute r for 0.5
12.752 run wait1: workq wait r q
12.829 silence worker1 for 26
13.331 service worker0: workq work --also r --retry-delay 0.1s -- true
