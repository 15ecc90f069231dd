# A task that the broker has delayed becomes ready after a drain has cancelled its consumer.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.0001-0.01, quorum by default, seed 1099514361654
0 run declare: workq declare q --type quorum --retry-delay 2s
1.6 tasks 0-29 for q: 0.01-0.1 fails=50% parks=5%
1.8 service worker: workq work -q q --retry-by broker -j 5 --drain -- true
