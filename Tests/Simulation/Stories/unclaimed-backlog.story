# A backlog that is marked as redelivered costs one wait for a claim, and not one for each task.
RabbitMQ 3.10.8
0 queue q classic
0 stamped tasks 0-4 for q: 36
1 take 5 from q for 1
3 service worker: workq work -q q -- true
190 tasks 0-4 are done once
191 signal TERM to worker
