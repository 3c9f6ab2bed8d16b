# Grafana loads the dashboards from this folder, and again when they change.
apiVersion: 1

providers:
  - name: zmesh
    folder: zmesh
    type: file
    allowUiUpdates: false
    updateIntervalSeconds: 30
    options:
      path: /var/lib/grafana/dashboards
