# Tests alerts.yml: promtool test rules packaging/try-alerts.yml
rule_files: [alerts.yml]

tests:
  - name: a worker whose metrics vanish is dead for a day, once for all its queues, and a restart is no alert
    interval: 1m
    input_series:
      - { series: 'workq_connected{queue="a",worker="dies"}', values: 1x10 stale }
      - { series: 'workq_connected{queue="b",worker="dies"}', values: 1x10 stale }
      - { series: 'workq_connected{queue="a",worker="restarts"}', values: 1x10 stale _ 0 1x1500 }
    alert_rule_test:
      - { eval_time: 13m, alertname: WorkqWorkerDead }
      - { eval_time: 15m, alertname: WorkqWorkerDisconnected }
      - eval_time: 16m
        alertname: WorkqWorkerDead
        exp_alerts: &dead
          - exp_labels: { worker: dies }
            exp_annotations: { summary: dies has not run for five minutes }
      - { eval_time: 24h, alertname: WorkqWorkerDead, exp_alerts: *dead }
      - { eval_time: 24h11m, alertname: WorkqWorkerDead }

  - name: the file of a killed worker is stale, once for all its queues, and a stopped worker gets no second alert
    interval: 1m
    input_series:
      - { series: 'workq_connected{queue="a",worker="killed"}', values: 1x20 }
      - { series: 'workq_connected{queue="b",worker="killed"}', values: 1x20 }
      - { series: 'workq_connected{queue="a",worker="runs"}', values: 1x20 }
      - { series: 'workq_connected{queue="a",worker="stopped"}', values: 1x9 0x10 }
      - { series: 'workq_last_update_timestamp_seconds{queue="a",worker="killed"}', values: 0+60x9 600x10 }
      - { series: 'workq_last_update_timestamp_seconds{queue="b",worker="killed"}', values: 0+60x9 600x10 }
      - { series: 'workq_last_update_timestamp_seconds{queue="a",worker="runs"}', values: 0+60x20 }
      - { series: 'workq_last_update_timestamp_seconds{queue="a",worker="stopped"}', values: 0+60x9 600x10 }
    alert_rule_test:
      - { eval_time: 14m, alertname: WorkqMetricsStale }
      - eval_time: 16m
        alertname: WorkqMetricsStale
        exp_alerts:
          - exp_labels: { worker: killed }
            exp_annotations: { summary: killed has not written its metrics for five minutes }

  - name: a worker is disconnected if it has lost its broker, or keeps failing at its start
    interval: 1m
    input_series:
      - { series: 'workq_connected{queue="a",worker="lost"}', values: 1x10 0x20 }
      - { series: 'workq_connected{queue="a",worker="fails"}', values: 1x10 stale 0 stale _ 0 stale _ 0 stale _ 0 }
      - { series: 'workq_connected{queue="a",worker="reconnects"}', values: 1x10 0x2 1x20 }
      - { series: 'workq_connected{queue="a",worker="starts"}', values: _x18 0 1x10 }
    alert_rule_test:
      - { eval_time: 14m, alertname: WorkqWorkerDisconnected }
      - eval_time: 19m
        alertname: WorkqWorkerDisconnected
        exp_alerts:
          - exp_labels: { worker: lost }
            exp_annotations: { summary: lost has no connection to a broker }
          - exp_labels: { worker: fails }
            exp_annotations: { summary: fails has no connection to a broker }

  - name: a parked task is an alert for a quarter of an hour, and a restart of the counter is none
    interval: 1m
    input_series:
      - { series: 'workq_tasks_total{queue="a",worker="parks",outcome="parked"}', values: 0x10 1x30 }
      - { series: 'workq_tasks_total{queue="b",worker="restarts",outcome="parked"}', values: 3x10 0x30 }
      - { series: 'workq_tasks_total{queue="b",worker="restarts",outcome="done"}', values: 0+5x40 }
    alert_rule_test:
      - { eval_time: 10m, alertname: WorkqTasksParked }
      - eval_time: 12m
        alertname: WorkqTasksParked
        exp_alerts:
          - exp_labels: { queue: a }
            exp_annotations: { summary: "Tasks of a were parked (to see why: workq failed a)" }
      - { eval_time: 27m, alertname: WorkqTasksParked }
