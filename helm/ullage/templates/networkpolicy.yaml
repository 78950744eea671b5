{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- /* With vendors outside the cluster, connections go to and come from unknown addresses, so the rules restrict only ports. */}}
{{- $inside := empty .Values.metad.advertiseDomain }}
{{- $metadPorts := list (dict "port" 9310) | toJson }}
{{- $vendorPorts := list (dict "port" 9320) (dict "port" 9320 "protocol" "UDP") | toJson }}
{{- $follows := and .Values.backup.enabled .Values.backup.follow }}
{{- $isNode := not (empty (.Values.node).enabled) }}
{{- if not $isNode }}
# Metadata nodes accept connections from all services.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "metad" "suffix" "metad") | nindent 2 }}
spec:
  {{- include "ullage.peer" (list . "metad") | nindent 2 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: {{ $metadPorts }}
      {{- if $inside }}
      from:
        - {{ include "ullage.peer" (list . "metad") | indent 10 | trim }}
        - {{ include "ullage.peer" (list . "gateway") | indent 10 | trim }}
        - {{ include "ullage.peer" (list . "vendor") | indent 10 | trim }}
      {{- end }}
    {{- with include "ullage.metrics.from" (list . 9311) }}{{ . | nindent 4 }}{{ end }}
  egress:
    {{- include "ullage.dns" . | nindent 4 }}
    - ports: {{ $metadPorts }}
      {{- if $inside }}
      to:
        - {{ include "ullage.peer" (list . "metad") | indent 10 | trim }}
      {{- end }}
    {{- if and (.Values.restore).enabled (not (.Values.restore).fromVendors) .Values.backup.target }}
    # A restore reads the backup target.
    {{- $policy.jobsEgress | default (list dict) | toYaml | nindent 4 }}
    {{- end }}
---
# Vendors accept connections from gateways and other vendors.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "vendor" "suffix" "vendor") | nindent 2 }}
spec:
  {{- include "ullage.peer" (list . "vendor") | nindent 2 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: {{ $vendorPorts }}
      {{- if $inside }}
      from:
        - {{ include "ullage.peer" (list . "gateway") | indent 10 | trim }}
        - {{ include "ullage.peer" (list . "vendor") | indent 10 | trim }}
      {{- end }}
    {{- with include "ullage.metrics.from" (list . 9321) }}{{ . | nindent 4 }}{{ end }}
  egress:
    {{- include "ullage.to.services" (list . $inside $metadPorts $vendorPorts) | nindent 4 }}
    {{- if (.Values.outsideVendors).enabled }}
    # Copies for outbound-only vendors go through the gateways.
    - ports: [{port: 9330}]
    {{- end }}
---
{{- end }}
# Gateways accept S3 connections from clients, and admin connections from jobs and the configured peers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- $component := $isNode | ternary "node" "gateway" }}
  {{- include "ullage.metadata" (dict "root" . "component" $component "suffix" $component) | nindent 2 }}
spec:
  {{- include "ullage.peer" (list . "gateway") | nindent 2 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: 9000}]
      {{- if not $policy.allowExternal }}
      from:
        - podSelector: {matchLabels: {{ dict (printf "%s-client" (include "ullage.fullname" .)) "true" | toJson }}}
        - {{ include "ullage.peer" (list . "admin") | indent 10 | trim }}
      {{- end }}
    {{- if (.Values.outsideVendors).enabled }}
    - ports: [{port: 9330}]
    {{- end }}
    - ports: [{port: 9001}]
      from:
        - {{ include "ullage.peer" (list . "admin") | indent 10 | trim }}
        {{- if $follows }}
        - {{ include "ullage.peer" (list . "backup") | indent 10 | trim }}
        {{- end }}
        {{- with $policy.consoleFrom }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- with include "ullage.metrics.from" (list . 9001) }}{{ . | nindent 4 }}{{ end }}
    {{- if $isNode }}
    # The other services of a node accept connections from nodes.
    - ports: {{ concat (fromJsonArray $metadPorts) (fromJsonArray $vendorPorts) | toJson }}
      from:
        - {{ include "ullage.peer" (list . "node") | indent 10 | trim }}
    {{- end }}
  egress:
    {{- include "ullage.to.services" (list . $inside $metadPorts $vendorPorts) | nindent 4 }}
    {{- with $policy.gatewayEgress }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- if and $isNode (.Values.restore).enabled (not (.Values.restore).fromVendors) .Values.backup.target }}
    # A restore reads the backup target.
    {{- $policy.jobsEgress | default (list dict) | toYaml | nindent 4 }}
    {{- end }}
{{- range $component := empty $follows | ternary (list "admin") (list "admin" "backup") }}
---
# Jobs and the continuous backup connect to the gateways and to the backup target.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "ullage.metadata" (dict "root" $ "component" $component "suffix" (eq $component "admin" | ternary "jobs" $component)) | nindent 2 }}
spec:
  {{- include "ullage.peer" (list $ $component) | nindent 2 }}
  policyTypes: [Ingress, Egress]
  {{- with $policy.jobsEgress }}
  egress:
    {{- include "ullage.dns" $ | nindent 4 }}
    - ports: [{port: 9000}, {port: 9001}]
      to:
        - {{ include "ullage.peer" (list $ "gateway") | indent 10 | trim }}
    {{- toYaml . | nindent 4 }}
  {{- else }}
  egress: [{}]
  {{- end }}
{{- end }}
---
# The job that generates Secrets connects to the Kubernetes API server, which a policy cannot select. This policy is a hook, because
# the job runs before the other resources exist.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- $hook := include "ullage.hook" (list "pre-install,pre-upgrade" "-10") | fromYaml }}
  {{- include "ullage.metadata" (dict "root" . "component" "keygen" "suffix" "keygen" "annotations" $hook) | nindent 2 }}
spec:
  {{- include "ullage.peer" (list . "keygen") | nindent 2 }}
  policyTypes: [Ingress, Egress]
  egress: [{}]
{{- end }}
