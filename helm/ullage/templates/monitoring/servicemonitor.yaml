{{- $monitor := .Values.metrics.serviceMonitor }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "ullage.metadata" (dict "root" . "labels" $monitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "ullage.selector" (dict "root" .) | nindent 6 }}
  endpoints:
    # Only one Service of each Pod has this port, so no Pod is scraped twice.
    {{- range $path := .Values.metrics.buckets | ternary (list "/metrics" "/metrics/buckets") (list "/metrics") }}
    - port: admin
      path: {{ $path }}
      interval: {{ $monitor.interval }}
      relabelings:
        {{- if ne $path "/metrics" }}
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_component]
          regex: gateway
          action: keep
        {{- end }}
        # The alert rules select by this job name, regardless of the release's name.
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_component]
          targetLabel: job
          replacement: ullage-$1{{ if ne $path "/metrics" }}-buckets{{ end }}
        {{- with $monitor.relabelings }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with $monitor.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
