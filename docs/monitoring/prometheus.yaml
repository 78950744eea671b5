# Example Prometheus configuration for the single-machine cluster in docs/examples/cluster. Replace the addresses with your own.
# Jobs can have any name. If the name contains "ullage", UllageTargetDown also fires for a target that has never responded.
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
  # Per-bucket usage; requires the gateway setting metrics_buckets. All gateways report the same values, so scrape only one.
  # - job_name: ullage-buckets
  #   metrics_path: /metrics/buckets
  #   scrape_interval: 5m
  #   static_configs:
  #     - targets: ["127.0.0.1:9001"]
