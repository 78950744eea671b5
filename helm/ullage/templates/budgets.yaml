{{- /* A single Pod gets no budget, which could block node drains. Neither does a DaemonSet, whose Pods a drain does not evict. */}}
{{- $counts := dict "metad" .Values.metad.replicas "vendor" .Values.vendor.replicas "gateway" .Values.gateway.replicas }}
{{- if .Values.gateway.autoscaling.enabled }}{{ $_ := set $counts "gateway" .Values.gateway.autoscaling.minReplicas }}{{ end }}
{{- if eq .Values.vendor.kind "DaemonSet" }}{{ $_ := unset $counts "vendor" }}{{ end }}
{{- if (.Values.node).enabled }}{{ $counts = dict "node" .Values.node.replicas }}{{ end }}
{{- range $component, $count := $counts }}
{{- $budget := (get $.Values $component).podDisruptionBudget }}
{{- if and $budget.enabled (gt (int $count) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "ullage.metadata" (dict "root" $ "component" $component "suffix" $component) | nindent 2 }}
spec:
  maxUnavailable: {{ $budget.maxUnavailable }}
  {{- if eq $component "gateway" }}
  # An unready gateway serves no requests, so evicting it does not reduce availability.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      {{- include "ullage.selector" (dict "root" $ "component" $component) | nindent 6 }}
{{- end }}
{{- end }}
