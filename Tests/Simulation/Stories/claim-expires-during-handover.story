# A stopping worker has returned the tasks of a dead claimant, and exits when their claim expires.
#
# It used to set no deadline for that expiry.
RabbitMQ 4.3.6, latency 0.00001-0.00002, confirms 0.001-1, seed 229210218
0 queue q default
0 service worker0: workq work -q q --max-attempts 1 -- true
0 service worker1: workq work -q q --max-attempts 1 -- true
0 service worker2: workq work -q q --max-attempts 1 --count 2 -- true
0 service worker3: workq work -q q -j 3 -- true
1 stamped tasks 0-0 for q: 36-150 fails=50% stubborn=50%
5.2 stamped tasks 0-0 for q: 36-150 fails=50% stubborn=50%
37.8 kill worker0 within 21 calls
44.4 kill worker1 within 29 calls
47 restart for 2.4
109 signal TERM to worker3
