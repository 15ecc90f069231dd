# A probe succeeds at 42.6 seconds, but INTERNAL_ERROR returns before the control queue is consumed. Each such error ends the
# connection that carries the tasks, so the worker gives up on control, and goes on working.
RabbitMQ 3.10.8, latency 0.1-0.1
0 queue q quorum
0 service worker: workq work -q q --quiet -- true
10 break q for 3
10 cut worker, noticed after 0
42 worker has said until the broker has recovered
42 worker has not said until you restart the worker
42.9 break q for 3
42.9 cut worker, noticed after 0
60 worker has said until you restart the worker
150 worker has not said reach this worker of 'q' again
150 tasks 0-4 for q: 1
170 tasks 0-4 are done once
171 signal TERM to worker
