{{- if .Values.ingress.enabled }}
{{- $backend := .Values.tls.enabled | ternary (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") (dict) }}
{{- $annotations := include "ullage.stringMap" (list $backend .Values.ingress.annotations) | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "gateway" "annotations" $annotations) | nindent 2 }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.ingress.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .Values.ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          # Do not rewrite requests: the signature covers the host and the path.
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ include "ullage.fullname" $ }}, port: {name: s3}}}
    {{- end }}
{{- end }}
