# The target of a move has no leader for a while. The model stores the copy later, but does not count it as published.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 94018161
0 queue r quorum
0 service worker: workq work -q q -- true
0.236 run tool3: workq move q r
0.931 tasks 0-0 for q: 0.001-0.01 fails=50%
0.939 stop r for 17
