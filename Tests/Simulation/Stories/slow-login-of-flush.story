# The broker is so slow that the last flush of the spool cannot log in. The next flush sends the tasks.
RabbitMQ 4.3.6, latency 0.01-0.1, 1% up to 20, confirms 0.0001-0.01, quorum by default, seed 40014273
0.438 restart for 4.1
0.469 run publisher0: workq publish --lines --spool < tasks 0-0: 0.1
0.969 run flush1: workq publish --flush-spool
