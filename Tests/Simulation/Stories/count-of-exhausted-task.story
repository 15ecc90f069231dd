# A worker gets a task that has had all the attempts that this worker allows. It parks the task, which counts for --count.
RabbitMQ 4.0.5, latency 0.01-0.1, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 1099515522348
0 queue r classic
0 service worker0: workq work -q q -j 5 --max-attempts 3 -- true
33.339 tasks 0-14 for q: 0.001-20 fails=50% crashes=5%
38.339 service worker1: workq work -q q -j 5 --max-attempts 1 --retry-delay 1s --count 1 -- true
