# A Prometheus that watches the cluster of docs/examples/cluster on one machine. Put your own addresses in. Jobs can have
# any name; with ullage in it, the alert TargetDown also fires for a target that has never responded.
global:
  scrape_interval: 30s
  evaluation_interval: 30s
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: ullage-metad
    static_configs:
      - targets: ["127.0.0.1:9311"]
  - job_name: ullage-gateway
    static_configs:
      - targets: ["127.0.0.1:9001"]
  - job_name: ullage-agent
    static_configs:
      - targets: ["127.0.0.1:9321"]
  # What each bucket holds, for gateways with the setting metrics_buckets. All show the same: one is enough.
  # - job_name: ullage-buckets
  #   metrics_path: /metrics/buckets
  #   scrape_interval: 5m
  #   static_configs:
  #     - targets: ["127.0.0.1:9001"]
