# A drain's retry becomes due while the broker is down. The broker may hide it for minutes, so the drain does not exit with 0.
# The model does not hide retries by itself, so another client holds this one.
RabbitMQ 4.0.5
0 queue q default
0 tasks 0-0 for q: 0.1 fails=1
0 tasks 1-1 for q: 5
1 run worker: workq work -q q --drain --retry-delay 10s -- true
3 restart for 20
4 take 1 from q.retry.10000ms for 180
100 worker has ended with 75
