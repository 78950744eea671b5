{{- $ingress := (.Values.console).ingress | default dict }}
{{- if $ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "gateway" "suffix" "console" "annotations" $ingress.annotations) | nindent 2 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $ingress.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          # Only the console: the same port serves metrics without authentication.
          - path: /console
            pathType: Prefix
            backend: {service: {name: {{ include "ullage.fullname" $ }}-admin, port: {name: admin}}}
    {{- end }}
{{- end }}
