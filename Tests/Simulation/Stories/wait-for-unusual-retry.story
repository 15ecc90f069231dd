# The only task goes to a new retry queue that only the registry names, and `wait` must also outlast a restart.
RabbitMQ 4.0.5
0 queue q quorum
0 service worker: workq work -q q --retry-delay 45s -- true
2 tasks 0-0 for q: 0.3 fails=1
2.3 run wait: workq wait q
20 restart for 5
51 wait has ended with 0
51 tasks 0-0 are done once
51 signal TERM to worker
