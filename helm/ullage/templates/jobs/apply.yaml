{{- /* Applies the classes, policies, users and buckets from the values. `ullage admin apply` waits for the store, changes what differs
and deletes nothing. No Pod depends on this Job. */}}
{{- $users := list }}
{{- $files := list }}
{{- range $number, $user := .Values.users }}
{{- $file := printf "user-%d" $number }}
{{- $users = append $users (set (omit $user "existingSecret" "existingSecretKey") "secretKeyFile" (printf "/etc/ullage/users/%s" $file)) }}
{{- $item := dict "key" ($user.existingSecretKey | default "secretKey") "path" $file }}
{{- $files = append $files (dict "secret" (dict "name" $user.existingSecret "items" (list $item))) }}
{{- end }}
{{- $classes := include "ullage.classes" . | fromYaml }}
{{- $document := dict "classes" $classes "policies" .Values.policies "users" $users "buckets" .Values.buckets }}
{{- $context := dict "root" . "component" "admin" "suffix" "apply" }}
{{- $volumes := list (dict "name" "document" "configMap" (dict "name" (printf "%s-apply" (include "ullage.fullname" .)))) }}
{{- $mounts := list (dict "name" "document" "mountPath" "/etc/ullage/apply" "readOnly" true) }}
{{- with $files }}
{{- $volumes = append $volumes (dict "name" "users" "projected" (dict "defaultMode" 0440 "sources" .)) }}
{{- $mounts = append $mounts (dict "name" "users" "mountPath" "/etc/ullage/users" "readOnly" true) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ullage.metadata" $context | nindent 2 }}
data:
  store.yaml: |
    {{- toYaml $document | nindent 4 }}
---
{{- $restores := not (empty (.Values.restore).enabled) }}
{{- $args := list "apply" "--wait" ($restores | ternary "720h" "10m") "/etc/ullage/apply/store.yaml" }}
{{- $pod := include "ullage.admin.pod" (dict "root" . "args" $args "volumes" $volumes "mounts" $mounts) | fromYaml }}
{{- /* The retries take over two minutes, in which changed root keys reach all gateways. */}}
{{- $spec := dict "backoffLimit" 4 "template" $pod }}
{{- $job := dict "input" (toYaml $document) }}
{{- if $restores }}
{{- /* A preview rejects writes, so a hook would fail the upgrade. Helm does not wait for an ordinary Job, which finishes once the
restore is accepted. The revision makes it run on every upgrade, like the hook. */}}
{{- $_ := print $job.input .Release.Revision | set $job "input" }}
{{- else }}
{{- $_ := set $spec "activeDeadlineSeconds" 900 }}
{{- $_ := list "post-install,post-upgrade" "0" | set $job "hook" }}
{{- end }}
{{ include "ullage.job" (merge (set $job "spec" (toYaml $spec)) $context) }}
