# Three nodes, an etcd client, and optional monitoring. See README.md in this folder.
name: raft

x-restricted: &restricted
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-raft: &raft
  <<: *restricted
  # The service "credentials" builds this image.
  image: localhost/raft
  pull_policy: never
  environment:
    RAFT_KEY_FILE: /key/raft.key
    # Not every container network delivers multicast.
    RAFT_PEERS: 1=raft1:7401,2=raft2:7402,3=raft3:7403

x-node: &node
  <<: *raft
  restart: unless-stopped
  depends_on:
    credentials: { condition: service_completed_successfully }

services:
  # Creates the cluster key and a client certificate if they do not exist, and exits.
  credentials:
    <<: *raft
    build:
      context: ..
      dockerfile: container/Dockerfile
      args:
        EXECUTABLE: ${RAFT_IMAGE_EXECUTABLE:-out/raft}
    entrypoint: [sh, -ec]
    command:
      - |
        [ -e /key/raft.key ] || raft key new
        [ -e /certs/app.key ] || raft key cert app --all-keys --out /certs
    volumes: ["key:/key", "certs:/certs"]
    network_mode: none
    healthcheck: { disable: true }

  raft1:
    <<: *node
    hostname: raft1
    command: up --id 1 --etcd 0.0.0.0:2379 --etcd-advertise https://raft1:2379
    volumes: ["data1:/data", "key:/key:ro"]
    ports: ["127.0.0.1:23791:2379"]

  raft2:
    <<: *node
    hostname: raft2
    command: up --id 2 --etcd 0.0.0.0:2379 --etcd-advertise https://raft2:2379
    volumes: ["data2:/data", "key:/key:ro"]
    ports: ["127.0.0.1:23792:2379"]

  raft3:
    <<: *node
    hostname: raft3
    command: up --id 3 --etcd 0.0.0.0:2379 --etcd-advertise https://raft3:2379
    volumes: ["data3:/data", "key:/key:ro"]
    ports: ["127.0.0.1:23793:2379"]

  # A client of the store, and the model for your own: docker compose run --rm etcdctl get color
  etcdctl:
    <<: *restricted
    profiles: [client]
    image: quay.io/coreos/etcd:v3.5.21
    entrypoint: [etcdctl]
    command: [endpoint, health]
    # Only this user can read the certificate files.
    user: "10001:10001"
    environment:
      ETCDCTL_ENDPOINTS: https://raft1:2379,https://raft2:2379,https://raft3:2379
      ETCDCTL_CACERT: /certs/ca.crt
      ETCDCTL_CERT: /certs/app.crt
      ETCDCTL_KEY: /certs/app.key
    volumes: ["certs:/certs:ro"]

  prometheus:
    <<: *restricted
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../../src/docs/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    <<: *restricted
    profiles: [monitoring]
    image: grafana/grafana:12.2.0
    restart: unless-stopped
    environment:
      # Visitors can only view the dashboard. Logins are off, so the default password is useless.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/raft.json
    tmpfs: [/tmp]
    volumes:
      - ./grafana/datasource.yml:/etc/grafana/provisioning/datasources/raft.yml:ro
      - ./grafana/provider.yml:/etc/grafana/provisioning/dashboards/raft.yml:ro
      - ./grafana/dashboard.json:/etc/grafana/dashboards/raft.json:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:3000:3000"]

volumes:
  key:
  certs:
  data1:
  data2:
  data3:
  prometheus:
  grafana:
