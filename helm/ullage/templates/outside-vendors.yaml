{{- /* Vendors connect to every metadata node and every gateway, so each of these Pods gets its own Service. */}}
{{- $outside := .Values.outsideVendors | default dict }}
{{- if $outside.enabled }}
{{- $service := $outside.service }}
{{- range $published := list (list "metad" "metad" 9310) (list "gateway" "vendors" 9330) }}
{{- $component := index $published 0 }}
{{- range until (int (get $.Values $component).replicas) }}
{{- $suffix := printf "%s-%d" $component . }}
{{- $pod := printf "%s-%s" (include "ullage.fullname" $) $suffix }}
{{- $dns := dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $pod $.Values.metad.advertiseDomain) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "ullage.metadata" (dict "root" $ "component" $component "suffix" $suffix "annotations" (merge (dict) $service.annotations $dns)) | nindent 2 }}
spec:
  type: {{ $service.type }}
  {{- if eq $service.type "LoadBalancer" }}
  # Gateways limit unauthenticated connections per source address, so the address must be preserved.
  externalTrafficPolicy: Local
  {{- range $field := list "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with get $service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- end }}
  # Metadata nodes find each other by these names before they are ready.
  publishNotReadyAddresses: true
  ports:
    - {name: {{ index $published 1 }}, port: {{ index $published 2 }}, targetPort: {{ index $published 1 }}}
  selector:
    {{- include "ullage.selector" (dict "root" $ "component" $component) | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
{{- end }}
{{- end }}
{{- end }}
