# The runs of a task count although the leader of its queue moves meanwhile.
#
# It was returned when it was done, and ran again with all its copies.
RabbitMQ 4.0.5, latency 0.00005-0.001, confirms 0.0001-0.01, WORKQ_QUEUE_TYPE=classic, seed 1099517897419
0 service worker: workq work -q q --batch 10 --batch-wait 0.1s --timeout 10s -- true
25.195 tasks 0-0 for q: 1-600 parks=5%
34.189 move q
39.163 move q
46.255 move q
74 signal TERM to worker
