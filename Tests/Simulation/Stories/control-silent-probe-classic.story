# A probe begins at 41.3 seconds, and its declare gets no response. Its connection counts towards the broker's limits, so the
# worker ends the try after five seconds. A later try succeeds.
RabbitMQ 3.10.8, latency 0.1-0.1
0 queue q classic
0 service worker: workq work -q q --verbose -- true
10 break q for 3
10 cut worker, noticed after 0
42.05 silence worker for 20
46 worker has not said still do not reach this worker
47 worker has said still do not reach this worker: cannot declare a control queue
300 worker has said reach this worker of 'q' again
301 signal TERM to worker
