{{/* Helpers for network policies. */}}

{{/* Selects the Pods of a component. Takes (list $ COMPONENT). */}}
{{- define "ullage.peer" -}}
podSelector:
  matchLabels:
    {{- include "ullage.podsOf" . | nindent 4 }}
{{- end }}

{{/* The egress rule for DNS. On OpenShift, the DNS Pods listen on port 5353. */}}
{{- define "ullage.dns" -}}
- ports: [{port: 53}, {port: 53, protocol: UDP}, {port: 5353}, {port: 5353, protocol: UDP}]
{{- end }}

{{/* The ingress rule for metrics scrapers. Takes (list $ PORT). */}}
{{- define "ullage.metrics.from" -}}
{{- with (index . 0).Values.networkPolicy.metricsFrom -}}
- ports: [{port: {{ index $ 1 }}}]
  from:
    {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{/* The egress rules for DNS, metadata nodes and vendors. Takes (list $ INSIDE METAD-PORTS VENDOR-PORTS). */}}
{{- define "ullage.to.services" -}}
{{- $root := index . 0 -}}
{{ include "ullage.dns" $root }}
- ports: {{ index . 2 }}
  {{- if index . 1 }}
  to:
    - {{ include "ullage.peer" (list $root "metad") | indent 6 | trim }}
  {{- end }}
- ports: {{ index . 3 }}
  {{- if index . 1 }}
  to:
    - {{ include "ullage.peer" (list $root "vendor") | indent 6 | trim }}
  {{- end }}
{{- end }}
