{{- /* Before Pods go for good: vendors must hold nothing, else the upgrade stops, and nothing has changed. Then metadata nodes leave
the cluster one by one, the last first. */}}
{{- $commands := dict }}
{{- $metad := include "ullage.gone" (list . "metad") | int }}
{{- if $metad }}
{{- $left := int .Values.metad.replicas }}
{{- /* By the names that they have now: this upgrade may give others. */}}
{{- $known := include "ullage.metad.running" . | default (include "ullage.metad.addresses" (list . 1)) }}
{{- $domain := (splitn "." 2 (splitList "," $known | first))._1 }}
{{- $gone := list }}
{{- range untilStep $left (add $left $metad | int) 1 }}
{{- $gone = printf "%s-metad-%d.%s" (include "ullage.fullname" $) . $domain | prepend $gone }}
{{- end }}
{{- $_ := concat (list "metad" "remove") $gone (list "--if-there") | set $commands "metad" }}
{{- end }}
{{- if include "ullage.gone" (list . "vendor") | int }}
{{- $prefix := printf "%s-vendor-" (include "ullage.fullname" .) }}
{{- $_ := list "vendor" "check-empty" $prefix "--from" (include "ullage.wanted" (list . "vendor")) | set $commands "vendor" }}
{{- end }}
{{- range $component, $args := $commands }}
{{- $pod := dict "root" $ "args" $args }}
{{- /* A service account that this upgrade creates does not exist yet when its hooks run. */}}
{{- if and ($.Values.serviceAccount).create (not (lookup "v1" "ServiceAccount" $.Release.Namespace (include "ullage.serviceAccount" $))) }}
{{- $_ := set $pod "account" "default" }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $hook := include "ullage.hook" (list "pre-upgrade" (eq $component "vendor" | ternary "0" "1")) | fromYaml }}
  {{- include "ullage.metadata" (dict "root" $ "component" "admin" "suffix" (printf "shrink-%s" $component) "annotations" $hook) | nindent 2 }}
spec:
  backoffLimit: 2
  template:
    {{- include "ullage.admin.pod" $pod | nindent 4 }}
{{- end }}
