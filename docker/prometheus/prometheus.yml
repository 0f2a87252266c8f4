# The Prometheus configuration for compose.yaml.
global:
  scrape_interval: 5s
rule_files: [kiln.rules.yml]
scrape_configs:
  - job_name: kiln
    basic_auth:
      username: prometheus
      password_file: /run/secrets/prometheus_password
    static_configs:
      - targets: ["kiln1:31211", "kiln2:31211", "kiln3:31211", "kiln4:31211", "kiln5:31211"]
