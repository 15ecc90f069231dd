# A caller sends its calls again after a lost connection, so they run twice. The broker notices the loss only after the last
# program has exited, and the checks must count it as an explanation all the same.
RabbitMQ 4.3.6
0 queue q classic
0 service worker: workq work -q q --reply -j 5 -- true
1 run caller: workq call -q q --lines -j 5 --timeout 600s --retry-for 10s < tasks 0-4: 2
1.5 cut caller, noticed after 100
30 signal TERM to worker
