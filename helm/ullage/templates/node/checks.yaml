{{- /* Renders nothing. Rejects the values that cannot work with nodes. */}}
{{- if (.Values.node).enabled }}
{{- $vendor := .Values.vendor }}
{{- $unsupported := dict "gateway.autoscaling" .Values.gateway.autoscaling.enabled "outsideVendors" .Values.outsideVendors.enabled "metad.advertiseDomain" .Values.metad.advertiseDomain "vendor.hostPaths" $vendor.hostPaths "vendor.zone" $vendor.zone }}
{{- range list "outbound_only" "upload_rate" "download_rate" "monthly_traffic" }}
  {{- $_ := get ($vendor.config | default dict) . | set $unsupported (printf "vendor.config.%s" .) }}
{{- end }}
{{- range $name, $value := $unsupported }}
  {{- if $value }}{{ fail (printf "%s requires separate Pods for each service: remove it, or disable node.enabled" $name) }}{{ end }}
{{- end }}
{{- $disks := mul .Values.node.replicas .Values.node.disks.count }}
{{- range $name, $class := include "ullage.classes" . | fromYaml }}
  {{- $needed := add (include "ullage.class.shards" $class) (int $class.copies) }}
  {{- if gt $needed $disks }}
    {{- fail (printf "classes.%s needs %d disks, one for each copy or shard, but node.replicas times node.disks.count is only %d" $name $needed $disks) }}
  {{- end }}
{{- end }}
{{- end }}
