# One restart takes the confirm from the publisher, and the delivery from the worker. Each loss explains one more run.
RabbitMQ 3.10.8, latency 0.00005-0.001, 1% up to 0.1, confirms 0.001-1, seed 70013997
0 service worker0: workq work -- true
0 service worker1: workq work -- true
0.21 run waiter1: workq publish --lines --wait=3h < tasks 10-59: 0.001-0.002 fails=10% stubborn=50%
0.582 restart for 23
