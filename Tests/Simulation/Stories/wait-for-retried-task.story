# `publish --wait` ended with 1 for a parked task, although `retry` had moved that task back before the others ended.
RabbitMQ 4.3.6
0 queue q quorum
0 service worker: workq work -q q --max-attempts 1 -- true
2 run waiter: workq publish --lines --wait=3h -q q < tasks 0-1: 5 fails=1
8 run first: workq retry q
13 run second: workq retry q
23 waiter has ended with 0
23 tasks 0-1 are done once
23 signal TERM to worker
