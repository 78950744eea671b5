{{- $host := printf "%s.%s.svc.%s" (include "ullage.fullname" .) .Release.Namespace .Values.clusterDomain }}
{{- $args := list "doctor" "--s3" (printf "http://%s:%v" $host .Values.service.port) }}
{{- $test := dict "root" . "args" $args }}
{{- if .Values.tls.enabled }}
{{- $args = list "doctor" "--s3" (printf "https://%s:%v" (.Values.tls.host | default $host) .Values.service.port) }}
{{- with .Values.tls.caKey }}
{{- $args = concat $args (list "--ca" "/etc/ullage/ca/ca.crt") }}
{{- $items := list (dict "key" . "path" "ca.crt") }}
{{- $_ := dict "name" "ca" "secret" (dict "secretName" $.Values.tls.certSecret "items" $items) | list | set $test "volumes" }}
{{- $_ := dict "name" "ca" "mountPath" "/etc/ullage/ca" "readOnly" true | list | set $test "mounts" }}
{{- end }}
{{- $_ := set $test "args" $args }}
{{- end }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- /* The name ends in a hash for the same reason as in "ullage.job". */}}
{{- $spec := include "ullage.admin.spec" $test }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "admin" "suffix" (printf "test-%s" (sha256sum $spec | trunc 8)) "annotations" $hook) | nindent 2 }}
spec:
  {{- $spec | nindent 2 }}
