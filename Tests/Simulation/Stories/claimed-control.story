# A kept task is listed once and not as stale, and `wait` and `pause` wait for its run.
RabbitMQ 3.10.8
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 200
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 run ps: workq ps q
55 ps has said 2 workers on 1 host, 1 task running
55 ps has said keeps 1 task for
55 ps has not said stale
55 ps has not said waiting for the broker
60 run wait: workq wait q --timeout 200s
70 run pause: workq pause q --json -- sleep 1
100 pause has said "tasks":1,
205 pause has ended with 0
205 wait has ended with 0
205 tasks 0-0 have started once
205 tasks 0-0 are done once
206 signal TERM to claimant
206 signal TERM to keeper
