# A task may wait in its worker, and then run, for longer than the broker permits together.
#
# It took back all tasks of the worker, and the one that was running was done twice.
RabbitMQ 3.10.8, latency 0.00005-0.001
0 queue q classic
0 run worker: workq work -q q --prefetch 10 --drain --obey-consumer-timeout -- true
0 tasks 0-9 for q: 500
