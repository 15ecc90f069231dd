# A reader holds tasks while a drain and a wait count them. Both wait for the reader, and the drain runs what it returns.
#
# The queue seemed empty, and both ended with 0.
RabbitMQ 4.3.6
0 queue q default
0 tasks 0-4 for q: 0.1
1 read 3 from q for 20
2 run worker: workq work -q q --drain -- true
2 run wait: workq wait q --timeout 100s
10 worker has said waiting up to 30 s for another command that reads 'q'
10 wait has said another command is reading 'q'
23 tasks 0-4 are done once
23 worker has ended with 0
40 wait has ended with 0
