# After a reconnect, the broker closes the connection with INTERNAL_ERROR while the control queue is being declared. The worker
# never answered again. Now it answers once a probe has succeeded and its task has ended, except with --no-ack.
RabbitMQ 3.10.8, latency 0.001-0.001
0 queue q quorum
0 queue other quorum
0 service worker: workq work -q q --quiet -- true
0 service careless: workq work -q other --no-ack -- true
1 tasks 0-0 for q: 100
10 break q for 1
10 cut worker, noticed after 0
10 break other for 1
10 cut careless, noticed after 0
15 worker has said do not reach this worker of 'q'
15 careless has said until you restart the worker
100 worker has not said reach this worker of 'q' again
102 worker has said reach this worker of 'q' again
102 tasks 0-0 have started once
103 run ps: workq ps q
110 ps has said 1 worker
110 careless has not said reach this worker of 'other' again
111 signal TERM to worker
111 signal TERM to careless
