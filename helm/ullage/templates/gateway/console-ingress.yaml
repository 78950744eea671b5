{{- $ingress := (.Values.console).ingress | default dict }}
{{- if $ingress.enabled }}
{{- $backend := empty (.Values.adminTls).certSecret | ternary (dict) (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}
{{- $annotations := include "ullage.stringMap" (list $backend $ingress.annotations) | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "gateway" "suffix" "console" "annotations" $annotations) | nindent 2 }}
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
          # Only the console: the same port serves metrics, by default without authentication.
          - path: /console
            pathType: Prefix
            backend: {service: {name: {{ include "ullage.fullname" $ }}-admin, port: {name: admin}}}
    {{- end }}
{{- end }}
