{{- $settings := .Values.metrics.prometheusRule }}
{{- if $settings.enabled }}
{{- $alerts := include "ullage.file" (list . "files/alerts.yaml") | fromYaml }}
{{- $disabled := dict }}
{{- range $name, $isDisabled := $settings.disabled }}{{ $_ := set $disabled (trimPrefix "Ullage" $name) $isDisabled }}{{ end }}
{{- $names := list }}
{{- $groups := list }}
{{- range $group := $alerts.groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
{{- $name := $rule.alert | default "" | trimPrefix "Ullage" }}
{{- if $name }}
{{- $names = append $names $name }}
{{- $_ := include "ullage.stringMap" (list $rule.labels $settings.additionalRuleLabels) | fromYaml | set $rule "labels" }}
{{- with $settings.runbookUrl }}{{ $_ := printf "%s/%s.md" (trimSuffix "/" .) $name | set $rule.annotations "runbook_url" }}{{ end }}
{{- end }}
{{- if not (get $disabled $name) }}{{ $rules = append $rules $rule }}{{ end }}
{{- end }}
{{- with $rules }}{{ $groups = dict "name" $group.name "rules" . | append $groups }}{{ end }}
{{- end }}
{{- range $name, $_ := $disabled }}
{{- if not (has $name $names) }}
{{- fail (printf "metrics.prometheusRule.disabled: unknown alert %s. The alerts are: %s" $name ($names | uniq | sortAlpha | join ", ")) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "ullage.metadata" (dict "root" . "labels" $settings.labels) | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
