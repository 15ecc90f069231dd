# A task kills its workers among failing tasks, with --pause-after.
#
# Its copies multiplied, because one of them started while the others were replaced, and 100 workers died.
RabbitMQ 4.3.6, latency 0.00001-0.00002, 1% up to 2, confirms 0.001-1, quorum by default, seed 1099514362678
0 service worker: workq work -q q --resident --window 10 --max-tasks 5 --on-failure drop --retry-max-delay 5s --pause-after 3 -- true
0.265 run ps: workq ps q
1.099 tasks 100-100 for q: 0.1 kills
1.153 tasks 0-99 for q: 0.001-0.1 fails=50% parks=5%
