{{- $service := .Values.service }}
apiVersion: v1
kind: Service
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "gateway" "annotations" $service.annotations) | nindent 2 }}
spec:
  type: {{ $service.type }}
  {{- range $field := list "loadBalancerClass" "loadBalancerSourceRanges" "ipFamilyPolicy" }}
  {{- with get $service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  ports:
    - {name: s3, port: {{ $service.port }}, targetPort: s3}
  selector:
    {{- include "ullage.podsOf" (list . "gateway") | nindent 4 }}
---
# The admin API and metrics have a separate Service. The chart exposes at most its path /console.
apiVersion: v1
kind: Service
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "gateway" "suffix" "admin") | nindent 2 }}
spec:
  ports:
    - {name: admin, port: 9001, targetPort: admin{{ if (.Values.adminTls).certSecret }}, appProtocol: https{{ end }}}
  selector:
    {{- include "ullage.podsOf" (list . "gateway") | nindent 4 }}
