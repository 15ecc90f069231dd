# A pause that had lapsed said nothing. An alarm and a short outage are no lapse.
RabbitMQ 4.0.5
0 queue q classic
0 run worker: workq work -q q -- true
5 run pause: workq pause q --quiet -- sleep 200
10 alarm for 60
80 restart for 3
110 pause has not said tasks
120 silence pause for 25
140 pause has said tasks may have started
220 pause has ended with 0
300 signal TERM to worker
