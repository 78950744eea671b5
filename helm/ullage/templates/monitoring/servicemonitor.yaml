{{- $monitor := .Values.metrics.serviceMonitor }}
{{- if $monitor.enabled }}
{{- $tls := .Values.adminTls | default dict }}
{{- /* "gateways" is the relabeling action for gateways. With HTTPS they need an endpoint of their own. */}}
{{- $endpoints := list (dict "path" "/metrics") }}
{{- if $tls.certSecret }}
{{- $endpoints = list (dict "path" "/metrics" "gateways" "drop") (dict "path" "/metrics" "gateways" "keep") }}
{{- end }}
{{- if .Values.metrics.buckets }}
{{- $endpoints = append $endpoints (dict "path" "/metrics/buckets" "gateways" "keep") }}
{{- end }}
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
    {{- range $endpoints }}
    {{- $path := .path }}
    - port: admin
      path: {{ $path }}
      interval: {{ $monitor.interval }}
      {{- if and $tls.certSecret (eq (get . "gateways") "keep") }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ullage.domain" (dict "root" $ "component" "admin") }}
        {{- with $tls.caKey }}
        ca: {secret: {name: {{ quote $tls.certSecret }}, key: {{ quote . }}}}
        {{- end }}
      {{- end }}
      {{- with $.Values.metrics.tokenSecret }}
      authorization: {credentials: {name: {{ quote . }}, key: token}}
      {{- end }}
      relabelings:
        {{- with .gateways }}
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_component]
          regex: gateway
          action: {{ . }}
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
