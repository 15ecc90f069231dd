# A worker loses its connection, and its run of a task fails. Another worker parks the task, and an operator retries it and looks
# at it. The first worker must run the task again, and not park it because of the old failure.
RabbitMQ 3.10.8
0 queue q classic
0 service first: workq work -q q --max-attempts 1 -- true
1 run publisher: workq publish --lines -q q < tasks 0-0: 10 fails=2
2 run second: workq work -q q --max-attempts 1 --count 1 -- true
3 silence first for 1
200 run pause: workq pause q -- sleep 20
205 run retry: workq retry q
210 run peek: workq peek q
300 tasks 0-0 are done once
301 signal TERM to first
