# The broker closes the channel on which `publish --wait` receives completions. The publisher says so, and ends with 78.
RabbitMQ 4.0.5, latency 0.01-0.1, 1% up to 0.1, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 10009362
0 service worker0: workq work -q q -j 20 -- true
25.868 run waiter0: workq publish --lines --wait=3h -q q < tasks 0-9: 0.001-10 fails=10% parks=5%
26.58 close a channel of waiter0
