# Connects Grafana to the Prometheus of compose.yaml. The dashboard's panels refer to the uid.
apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    jsonData:
      timeInterval: 5s
