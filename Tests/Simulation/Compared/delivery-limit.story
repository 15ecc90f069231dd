# Another client takes tasks, and disconnects. Quorum queues drop a task after their limit; from 4.0 on, that is 20 by default.
# The default queue has no limit that a task reaches.
RabbitMQ 3.10.8
0 queue c classic
0 queue q quorum
0 queue d default
0 run declare: workq declare l --type quorum --delivery-limit 2
0.5 tasks 0-2 for c: 0.1
0.5 tasks 10-12 for q: 0.1
0.5 tasks 20-22 for l: 0.1
0.5 tasks 30-32 for d: 0.1
0.6 take 2 from c for 0.01
0.6 take 2 from l for 0.01
0.7 take 2 from l for 0.01
0.8 take 1 from l for 0.01
1.12 take 1 from q for 0.01
1.14 take 1 from q for 0.01
1.16 take 1 from q for 0.01
1.18 take 1 from q for 0.01
1.20 take 1 from q for 0.01
1.22 take 1 from q for 0.01
1.24 take 1 from q for 0.01
1.26 take 1 from q for 0.01
1.28 take 1 from q for 0.01
1.30 take 1 from q for 0.01
1.32 take 1 from q for 0.01
1.34 take 1 from q for 0.01
1.36 take 1 from q for 0.01
1.38 take 1 from q for 0.01
1.40 take 1 from q for 0.01
1.42 take 1 from q for 0.01
1.44 take 1 from q for 0.01
1.46 take 1 from q for 0.01
1.48 take 1 from q for 0.01
1.50 take 1 from q for 0.01
1.52 take 1 from q for 0.01
1.54 take 1 from q for 0.01
1.56 take 1 from d for 0.01
1.58 take 1 from d for 0.01
1.60 take 1 from d for 0.01
1.62 take 1 from d for 0.01
1.64 take 1 from d for 0.01
1.66 take 1 from d for 0.01
1.68 take 1 from d for 0.01
1.70 take 1 from d for 0.01
1.72 take 1 from d for 0.01
1.74 take 1 from d for 0.01
1.76 take 1 from d for 0.01
1.78 take 1 from d for 0.01
1.80 take 1 from d for 0.01
1.82 take 1 from d for 0.01
1.84 take 1 from d for 0.01
1.86 take 1 from d for 0.01
1.88 take 1 from d for 0.01
1.90 take 1 from d for 0.01
1.92 take 1 from d for 0.01
1.94 take 1 from d for 0.01
1.96 take 1 from d for 0.01
1.98 take 1 from d for 0.01
