{{/* Helpers shared by all Pods. Each takes (dict "root" $ "component" … "settings" …), where "settings" are the component's values. */}}

{{/* A Pod's labels and annotations. The optional "annotations" are added to those from the values. */}}
{{- define "ullage.pod.metadata" -}}
{{- $root := .root -}}
labels:
  {{- include "ullage.stringMap" (list $root.Values.commonLabels .settings.podLabels (include "ullage.selector" . | fromYaml)) | nindent 2 }}
{{- with include "ullage.stringMap" (list .annotations .settings.podAnnotations) }}
annotations:
  {{- . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The annotations by which a Prometheus without the operator discovers a Pod. */}}
{{- define "ullage.pod.scrapeAnnotations" -}}
{{- if and .root.Values.metrics.scrapeAnnotations (not .root.Values.metrics.serviceMonitor.enabled) }}
prometheus.io/scrape: "true"
prometheus.io/port: {{ .port | quote }}
prometheus.io/path: /metrics
{{- if .https }}
prometheus.io/scheme: https
{{- end }}
{{- end }}
{{- end }}

{{/* A Pod's security and scheduling fields. "token" mounts the service account token, "account" overrides the service account, and
"affinity" is the default for each kind of affinity that the values do not set. */}}
{{- define "ullage.pod.spec" -}}
{{- $root := .root }}
{{- $settings := .settings }}
{{- /* OpenShift assigns user and group IDs per namespace, and rejects all others. */}}
{{- $ids := $root.Capabilities.APIVersions.Has "security.openshift.io/v1" | ternary (dict "runAsUser" nil "runAsGroup" nil "fsGroup" nil) (dict) -}}
automountServiceAccountToken: {{ .token | default false }}
{{- /* Always set: if the field is removed, Kubernetes keeps the old account through the deprecated `serviceAccount` field. */}}
serviceAccountName: {{ .account | default (include "ullage.serviceAccount" $root) | quote }}
enableServiceLinks: false
{{- with $root.Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ .name }}{{ else }}{{ . }}{{ end }}
  {{- end }}
{{- end }}
{{- with include "ullage.overlay" (list $root.Values.podSecurityContext $ids $settings.podSecurityContext) }}
securityContext:
  {{- . | nindent 2 }}
{{- end }}
{{- with include "ullage.overlay" (list .affinity $settings.affinity) }}
affinity:
  {{- . | nindent 2 }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $settings $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* "ullage.pod.spec" for replicas, which should run on distinct hosts and in distinct zones. These are preferences, because a Pod
that cannot be placed would stop the first start. Spread constraints alone are not enough: the scheduler ignores all of them for
nodes without a zone label. */}}
{{- define "ullage.pod.spread" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "ullage.selector" . | fromYaml)) }}
{{- $preferred := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- $affinity := empty .settings.topologySpreadConstraints | ternary (dict "podAntiAffinity" $preferred) (dict) }}
{{- include "ullage.pod.spec" (merge (dict "affinity" $affinity) .) }}
topologySpreadConstraints:
{{- if .settings.topologySpreadConstraints }}
  {{- toYaml .settings.topologySpreadConstraints | nindent 2 }}
{{- else }}
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "ullage.selector" $ | nindent 8 }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A container, without its arguments, environment and mounts. */}}
{{- define "ullage.container" -}}
{{- $image := .root.Values.image -}}
name: {{ .component }}
image: {{ with $image.digest }}{{ $image.repository }}@{{ . }}{{ else }}{{ $image.repository }}:{{ $image.tag | default .root.Chart.AppVersion }}{{ end }}
imagePullPolicy: {{ $image.pullPolicy }}
{{- with include "ullage.overlay" (list .root.Values.containerSecurityContext .settings.containerSecurityContext) }}
securityContext:
  {{- . | nindent 2 }}
{{- end }}
{{- with .settings.resources }}
resources:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The probes of a service, which use its "admin" port. "https" is set if that port uses TLS. */}}
{{- define "ullage.probes" -}}
{{- range $probe, $path := dict "startupProbe" "live" "livenessProbe" "live" "readinessProbe" "ready" }}
{{- $timing := get $.settings $probe }}
{{ $probe }}:
  httpGet: {path: /health/{{ $path }}, port: admin{{ if $.https }}, scheme: HTTPS{{ end }}}
  {{- toYaml $timing | nindent 2 }}
{{- end }}
{{- end }}
