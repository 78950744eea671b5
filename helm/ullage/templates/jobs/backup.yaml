{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- /* Pass the gateway's region explicitly, because AWS_REGION is the region of the backup target. */}}
{{- $args := list "--region" .Values.gateway.region "backup" ($backup.target | default "/backups") "--keep" (toString $backup.keep) }}
{{- $pod := dict "root" . "args" $args }}
{{- if $backup.target }}
{{- $env := list (dict "name" "AWS_REGION" "value" $backup.region) }}
{{- with $backup.endpoint }}{{ $env = dict "name" "AWS_ENDPOINT_URL" "value" . | append $env }}{{ end }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
{{- $env = dict "name" . "valueFrom" (dict "secretKeyRef" (dict "name" $backup.existingSecret "key" .)) | append $env }}
{{- end }}
{{- $_ := set $pod "env" $env }}
{{- else }}
{{- $_ := dict "name" "backups" "persistentVolumeClaim" (dict "claimName" $backup.existingClaim) | list | set $pod "volumes" }}
{{- $_ := dict "name" "backups" "mountPath" "/backups" | list | set $pod "mounts" }}
{{- end }}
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
