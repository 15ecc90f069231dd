# The acks of short tasks must not take a held task with them. It returns after a cut, a restart, a kill and a second signal, each
# of which comes just after such acks.
RabbitMQ 3.10.8
0 queue q quorum
0 service worker: workq work -q q -j 3 -- true
1 run publisher: workq publish --lines -q q < tasks 0-0: 3000
100 tasks 1-20 for q: 0.1
100.5 cut worker, noticed after 0
200 tasks 21-40 for q: 0.1
200.5 restart for 5
400 tasks 41-60 for q: 0.1
400.5 kill worker within 7 calls
600 tasks 61-80 for q: 0.1
600.3 signal TERM to worker
600.6 signal TERM to worker
700 run next: workq work -q q --drain -- true
3800 tasks 0-0 are done once
