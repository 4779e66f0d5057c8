# Configuration of Prometheus for compose.yaml. README.md says what to change for other clusters.
global:
  # Grafana expects this interval unless its data source says otherwise.
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  # The alerts select this job name.
  - job_name: holdfast
    authorization: { credentials_file: /etc/holdfast/read-token }
    static_configs:
      - targets: ["node-1:8001", "node-2:8001", "node-3:8001", "coordinator-1:8001", "coordinator-2:8001", "redis:8001"]
