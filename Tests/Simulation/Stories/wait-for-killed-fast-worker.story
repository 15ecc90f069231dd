# A worker with many short tasks acked them before it reported them, so after its death `publish --wait` ended with 75.
RabbitMQ 3.10.8
0 queue q classic
0 service worker: workq work -q q -j 5 -- true
2 run waiter: workq publish --lines --wait=3h -q q < tasks 0-199: 0.005
2.1 kill worker within 10 calls
10 waiter has ended with 0
10 signal TERM to worker
