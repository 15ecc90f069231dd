# A worker starts the suspects of a crash ten seconds apart. A minute after the crash, it starts the rest at once.
#
# It set no deadline for that, and started them at its next wake-up.
RabbitMQ 3.10.8, latency 0.01-0.1, confirms 0.001-1, seed 10004600
0 service worker: workq work -q q -j 20 --resident --window 2 -- true
15.934 tasks 10-10 for q: 0.1 kills
25.188 tasks 0-9 for q: 1-600 stubborn=50%
