# A first signal does not kill a worker that has drained its queue, and only waits for the list of queues.
# With task_queue among its queues, the drain creates q, and so must add it to that list.
RabbitMQ 4.0.5, confirms 1-1, WORKQ_QUEUE_TYPE=classic
0 service worker: workq work -q q --also task_queue --drain -- true
0.4 signal TERM to worker
