# A cut connection holds the task of a batch that was still filling, so no worker runs that task. The queue has forgotten
# that connection's consumer, so no count shows the task, and the publisher reports it as lost. The task runs later.
RabbitMQ 4.0.5, latency 0.00001-0.00002, confirms 0.0001-0.01, seed 238111911
0 queue q classic
0 service worker: workq work -q q --batch 10 -- true
0.443 run waiter: workq publish --lines --wait=3h -q q < tasks 0-0: 1
0.501 cut worker, noticed after 75
0.577 forget the consumers of q
