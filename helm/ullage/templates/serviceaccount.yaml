{{- if (.Values.serviceAccount).create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata := include "ullage.metadata" (dict "root" . "annotations" .Values.serviceAccount.annotations) | fromYaml }}
  {{- set $metadata "name" (include "ullage.serviceAccount" .) | toYaml | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
