# Enables the resources for the Prometheus Operator and the Grafana sidecar. If these select resources by label, add those labels:
# kube-prometheus-stack requires `release: NAME` on ServiceMonitors and PrometheusRules.
metrics:
  serviceMonitor: {enabled: true}
  prometheusRule: {enabled: true}
  dashboards: {enabled: true}
