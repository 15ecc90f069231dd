# Another client's task has no timestamp, and takes longer than the consumer timeout. When it returns to the first worker, that
# worker cannot tell it from an equal task, and replaces it with a copy that has an identity. Each worker runs the copy once.
RabbitMQ 3.10.8
0 queue q classic
0 service first: workq work -q q --obey-consumer-timeout -- true
0 service second: workq work -q q --obey-consumer-timeout -- true
1 tasks 0-0 for q: 2400
7600 tasks 0-0 are done at most 4 times
7601 signal TERM to first
7601 signal TERM to second
