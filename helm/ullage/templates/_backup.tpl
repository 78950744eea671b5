{{/* What a container needs to write or restore the backups, as YAML with "place", "keyFile", "env", "mounts" and "volumes". */}}
{{- define "ullage.backup.access" -}}
{{- $backup := .Values.backup -}}
place: {{ $backup.target | default "/backups" | quote }}
keyFile: {{ empty $backup.encryptionSecret | ternary "" "/etc/ullage/backup/key" | quote }}
env:
  {{- if $backup.target }}
  - {name: AWS_REGION, value: {{ $backup.region | quote }}}
  {{- with $backup.endpoint }}
  - {name: AWS_ENDPOINT_URL, value: {{ quote . }}}
  {{- end }}
  {{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
  - {name: {{ . }}, valueFrom: {secretKeyRef: {name: {{ $backup.existingSecret | quote }}, key: {{ . }}}}}
  {{- end }}
  {{- end }}
mounts:
  {{- if $backup.existingClaim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
  {{- if $backup.encryptionSecret }}
  - {name: backup-key, mountPath: /etc/ullage/backup, readOnly: true}
  {{- end }}
volumes:
  {{- with $backup.existingClaim }}
  - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
  {{- end }}
  {{- with $backup.encryptionSecret }}
  - {name: backup-key, secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: key, path: key}]}}
  {{- end }}
{{- end }}

{{/* The same for a restore. The backup on the vendors needs only the cluster secret, which the metadata nodes already have. */}}
{{- define "ullage.restore.access" -}}
{{- if or .Values.restore.fromVendors (not (or .Values.backup.target .Values.backup.existingClaim)) -}}
place: vendors
{{- else -}}
{{ include "ullage.backup.access" . }}
{{- end }}
{{- end }}

{{/* The variables with which a metadata node restores the backup. */}}
{{- define "ullage.restore.env" -}}
{{- $restore := include "ullage.restore.access" . | fromYaml }}
{{- range $name, $value := dict "FROM" $restore.place "UNTIL" .Values.restore.until "KEY_FILE" $restore.keyFile }}
{{- with $value }}
- {name: ULLAGE_RESTORE_{{ $name }}, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- with $restore.env }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
