{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- $pod := include "ullage.backup.access" . | fromYaml }}
{{- /* Pass the gateway's region explicitly, because AWS_REGION is the region of the backup target. */}}
{{- $args := list "--region" .Values.gateway.region "backup" $pod.place "--keep" (toString $backup.keep) }}
{{- with $backup.partSize }}{{ $args = concat $args (list "--part-size" .) }}{{ end }}
{{- with $pod.keyFile }}{{ $args = concat $args (list "--key-file" .) }}{{ end }}
{{- if $backup.follow }}{{ $args = concat $args (list "--follow" "--full-every" ($backup.fullEvery | default "24h")) }}{{ end }}
{{- $_ := set (set $pod "root" .) "args" $args }}
{{- /* The backup keeps running during a restore, because a preview refuses to be backed up. If the metadata nodes mount its volume
too, it runs on their host. Otherwise it could take a ReadWriteOnce volume away from them. */}}
{{- if and (.Values.restore).enabled (not .Values.restore.fromVendors) $backup.existingClaim }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "ullage.podsOf" (list . "metad") | fromYaml)) }}
{{- $_ := dict "podAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) | set $pod "affinity" }}
{{- end }}
{{- if $backup.follow }}
{{- $_ := set (set $pod "component" "backup") "restartPolicy" "Always" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "backup" "suffix" "backup") | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "ullage.selector" $pod | nindent 6 }}
  template:
    {{- include "ullage.admin.pod" $pod | nindent 4 }}
{{- else }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "admin" "suffix" "backup") | nindent 2 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        {{- include "ullage.admin.pod" $pod | nindent 8 }}
{{- end }}
{{- end }}
