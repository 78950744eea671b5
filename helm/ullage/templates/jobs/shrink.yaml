{{- /* These hooks run before an upgrade removes Pods. The first fails the upgrade, before anything has changed, unless the vendors to be
removed are empty. The second removes metadata nodes from the cluster one at a time, starting with the highest-numbered. */}}
{{- $commands := dict }}
{{- $metad := include "ullage.removedReplicas" (list . "metad") | int }}
{{- if $metad }}
{{- $remaining := int .Values.metad.replicas }}
{{- /* Use the nodes' current names, because this upgrade may change them. */}}
{{- $peers := include "ullage.metad.running" . | default (include "ullage.metad.addresses" (list . 1)) }}
{{- $domain := (splitn "." 2 (splitList "," $peers | first))._1 }}
{{- $removed := list }}
{{- range untilStep $remaining (add $remaining $metad | int) 1 }}
{{- $removed = printf "%s-metad-%d.%s" (include "ullage.fullname" $) . $domain | prepend $removed }}
{{- end }}
{{- $_ := concat (list "metad" "remove") $removed (list "--if-exists") | set $commands "metad" }}
{{- end }}
{{- if include "ullage.removedReplicas" (list . "vendor") | int }}
{{- $prefix := printf "%s-vendor-" (include "ullage.fullname" .) }}
{{- $_ := list "vendor" "check-empty" $prefix "--from" (include "ullage.desiredReplicas" (list . "vendor")) | set $commands "vendor" }}
{{- end }}
{{- /* The hooks use the new values, but call the old gateways. */}}
{{- range $kind := empty $commands | ternary list (list "Deployment" "StatefulSet") }}
{{- with lookup "apps/v1" $kind $.Release.Namespace (printf "%s-gateway" (include "ullage.fullname" $)) }}
{{- if eq (toJson .spec.template.spec | contains "ULLAGE_ADMIN_TLS_CERT_FILE") (empty ($.Values.adminTls).certSecret) }}
{{- fail "adminTls.certSecret cannot be set or removed by an upgrade that also removes Pods: make the two changes in separate upgrades" }}
{{- end }}
{{- end }}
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
