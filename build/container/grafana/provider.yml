# Makes Grafana load the directory in which compose.yaml mounts dashboard.json.
apiVersion: 1
providers:
  - name: raft
    type: file
    options:
      path: /etc/grafana/dashboards
