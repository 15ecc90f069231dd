# Outages bring a kept task to the delivery limit. Its copy still matches the claim.
RabbitMQ 4.0.5
0 queue q quorum
0 service claimant: workq work -q q -- true
1 stamped tasks 0-0 for q: 900
2 service keeper: workq work -q q -- true
40 cut claimant, noticed after 0
50 restart for 1
65 restart for 1
80 restart for 1
95 restart for 1
110 restart for 1
125 restart for 1
140 restart for 1
155 restart for 1
170 restart for 1
185 restart for 1
200 restart for 1
215 restart for 1
230 restart for 1
245 restart for 1
260 restart for 1
275 restart for 1
290 restart for 1
305 restart for 1
320 restart for 1
335 restart for 1
350 restart for 1
365 restart for 1
380 restart for 1
395 restart for 1
410 restart for 1
425 restart for 1
440 restart for 1
455 restart for 1
470 restart for 1
485 restart for 1
500 restart for 1
515 restart for 1
530 restart for 1
545 restart for 1
560 restart for 1
575 restart for 1
590 restart for 1
605 restart for 1
620 restart for 1
635 restart for 1
650 restart for 1
665 restart for 1
680 restart for 1
695 restart for 1
710 restart for 1
905 tasks 0-0 have started once
905 tasks 0-0 are done once
906 signal TERM to claimant
906 signal TERM to keeper
