# Unconfirmed copies clog the prefetch of a worker with --also, which makes room and counts its queues at once.
#
# It used to count them only at its next wake-up.
RabbitMQ 4.3.6, latency 0.01-0.1, confirms 0.001-1, seed 229205073
0 queue q classic
0 queue r default
0 service worker: workq work -q q -- true
0.24 run tool0: workq move r q
0.271 tasks 0-14 for q: 0.001-1 fails=50%
0.396 run tool1: workq move q r
0.438 mute q for 18
0.765 mute q for 0.3
2.4 run tool2: workq move q r
2.5 signal TERM to worker
