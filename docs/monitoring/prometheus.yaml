# Example Prometheus configuration for a server on the same machine. Replace the addresses with your own.
# Jobs can have any name. If the name contains "ullage", UllageTargetDown also fires for a target that has never responded.
global:
  scrape_interval: 30s
  evaluation_interval: 30s
rule_files:
  - alerts.yaml
scrape_configs:
  # The admin port of each node, standalone store or gateway.
  - job_name: ullage
    static_configs:
      - targets: ["127.0.0.1:9001"]
  # Metadata nodes and vendor agents that run as separate processes.
  # - job_name: ullage-services
  #   static_configs:
  #     - targets: ["127.0.1.1:9311", "127.0.2.1:9321"]
  # Per-bucket usage; requires the gateway setting metrics_buckets. All gateways report the same values, so scrape only one.
  # - job_name: ullage-buckets
  #   metrics_path: /metrics/buckets
  #   scrape_interval: 5m
  #   static_configs:
  #     - targets: ["127.0.0.1:9001"]
