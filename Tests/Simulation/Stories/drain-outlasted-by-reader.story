# A reader holds a task of a drain's second queue for minutes. The drain gives up after 30 seconds, although its idle timeout is
# shorter. A signal and `--max-time` end such a drain at once, and a wait ends at its timeout.
RabbitMQ 3.10.8
0 queue q classic
0 queue r classic
0 tasks 0-0 for r: 0.1
1 read 1 from r for 300
2 run patient: workq work -q q --also r --drain --idle-timeout 5s -- true
2 run stopped: workq work -q r --drain -- true
2 run timed: workq work -q r --drain --max-time 10s -- true
2 run wait: workq wait r --timeout 20s
7 signal TERM to stopped
7.1 stopped has ended with 143
12.1 timed has ended with 0
22.1 wait has ended with 75
22.1 wait has said another command is reading 'r'
31 patient has not said tasks may be left
33 patient has ended with 75
33 patient has said another command has been reading 'r' for 30 s
