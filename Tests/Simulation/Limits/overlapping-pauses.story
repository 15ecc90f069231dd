# A worker starts during two pauses. The shorter pause ends before the worker has heard from the longer one, so the
# worker resumes until that one's next request.
RabbitMQ 4.3.6, latency 0.00005-0.001, confirms 0.0001-0.01, seed 92015965
0 queue q classic
0.003 tasks 15-15 for q: 0.001-0.1
0.785 run pause1: workq pause q -- sleep 60
0.977 run pause0: workq pause q -- sleep 1
1.405 service worker: workq work -q q -- true
