# Retries return through a retry queue, and those with a long delay stay in one.
RabbitMQ 3.10.8
0 queue c classic
0 queue q quorum
0 tasks 0-3 for c: 0.1 fails=2
0 tasks 10-12 for q: 0.1 fails=1
0 run classic: workq work -q c --drain --wait-for-retries --retry-delay 500ms -- true
0 run quorum: workq work -q q --count 2 --retry-delay 1h -- true
