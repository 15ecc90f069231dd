# Alert rules for Prometheus, on the metrics of 'workq work --metrics'. Name this file under rule_files in prometheus.yml.
groups:
  - name: workq
    rules:
      # systemd removes the metrics file with its worker, so the series vanishes, and no comparison of its value can fire.
      # The alert ends a day after the worker's last metrics. If you stop a worker on purpose, silence the label
      # worker="HOST:NAME.prom" for a day.
      - alert: WorkqWorkerDead
        expr: >-
          max without (queue) (present_over_time(workq_connected[1d]))
          unless max without (queue) (present_over_time(workq_connected[5m]))
        annotations:
          summary: "{{ $labels.worker }} has not run for five minutes"

      # Outside systemd, the file of a killed worker stays, and still says "connected". To end the alert, restart the
      # worker or delete the file.
      - alert: WorkqMetricsStale
        expr: time() - max without (queue) (workq_last_update_timestamp_seconds and workq_connected == 1) > 300
        annotations:
          summary: "{{ $labels.worker }} has not written its metrics for five minutes"

      # The range also covers a worker that keeps failing at its start, whose file only a few scrapes find.
      - alert: WorkqWorkerDisconnected
        expr: max without (queue) (max_over_time(workq_connected[5m])) == 0
        for: 2m
        annotations:
          summary: "{{ $labels.worker }} has no connection to a broker"

      - alert: WorkqTasksParked
        expr: sum by (queue) (increase(workq_tasks_total{outcome="parked"}[15m])) > 0
        annotations:
          summary: "Tasks of {{ $labels.queue }} were parked (to see why: workq failed {{ $labels.queue }})"
