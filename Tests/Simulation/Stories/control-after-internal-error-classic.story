# After a reconnect, the broker closes the connection with INTERNAL_ERROR while the control queue is being declared. The worker
# never answered again. Now it answers once a probe has succeeded and its backlog is done, except with
# --no-ack or --idle-timeout.
RabbitMQ 3.10.8, latency 0.001-0.001
0 queue q classic
0 queue other classic
0 service worker: workq work -q q --quiet -- true
0 service careless: workq work -q other --no-ack -- true
0 run brief: workq work -q other --idle-timeout 45s -- true
1 tasks 0-4 for q: 20
10 break q for 1
10 cut worker, noticed after 0
10 break other for 1
10 cut careless, noticed after 0
10 cut brief, noticed after 0
15 brief has said until you restart the worker
15 worker has said do not reach this worker of 'q'
15 careless has said until you restart the worker
62 brief has ended with 0
100 worker has not said reach this worker of 'q' again
104 worker has said reach this worker of 'q' again
104 tasks 0-4 have started once
105 run ps: workq ps q
110 ps has said 1 worker
110 careless has not said reach this worker of 'other' again
111 signal TERM to worker
111 signal TERM to careless
