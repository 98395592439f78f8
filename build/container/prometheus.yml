# Scrapes the nodes of compose.yaml, which mounts src/docs/alerts.yml next to this file.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
scrape_configs:
  - job_name: raft
    static_configs:
      - targets: ["raft1:8080", "raft2:8080", "raft3:8080"]
rule_files:
  - alerts.yml
