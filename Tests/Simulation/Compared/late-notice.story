# Workers connect again while the broker still takes their old connections for alive: it redelivers those tasks later.
# They make no claims, because only the tasks that RabbitMQ gets have timestamps.
RabbitMQ 3.10.8
0 queue c classic
0 queue q quorum
0 tasks 0-5 for c: 3
0 tasks 10-15 for q: 3
0 run classic: workq work -q c --prefetch 2 --count 2 --no-control -- true
0 run quorum: workq work -q q --prefetch 2 --count 2 --no-control -- true
1.8 cut classic, noticed after 2.4
1.8 cut quorum, noticed after 2.4
