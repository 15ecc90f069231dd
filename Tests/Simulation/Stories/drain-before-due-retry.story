# A retry falls due after a drain has cancelled its consumer, and more than a second before the worker has exited.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.001-1, quorum by default, seed 2744315
0 queue q classic
23.105 tasks 0-0 for q: 0.001-1 fails=50% parks=5% stubborn=50%
23.121 service worker: workq work -q q --drain --retry-delay 1s -- true
