# Groups related alerts. It sends none: add your receivers here.
route:
  receiver: nobody
  group_by: [alertname, job, cluster]
  group_wait: 10s
  group_interval: 1m
  repeat_interval: 4h

receivers:
  - name: nobody
