{{/* Helpers for names, labels and addresses. */}}

{{- define "ullage.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* Truncated to leave space for suffixes: a StatefulSet's name is limited to 52 characters. */}}
{{- define "ullage.fullname" -}}
{{- $name := include "ullage.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $full | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* The selector labels. Takes (dict "root" $ "component" …). They must never change, because selectors are immutable. */}}
{{- define "ullage.selector" -}}
app.kubernetes.io/name: {{ include "ullage.name" .root | quote }}
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* The selector of the Pods that run a component. Takes (list $ COMPONENT). A node runs all three services. */}}
{{- define "ullage.podsOf" -}}
{{- $root := index . 0 }}
{{- $component := index . 1 }}
{{- if and ($root.Values.node).enabled (has $component (list "metad" "gateway" "vendor")) }}{{ $component = "node" }}{{ end }}
{{- include "ullage.selector" (dict "root" $root "component" $component) }}
{{- end }}

{{/* A resource's metadata. Takes (dict "root" $ "component" …), and optionally "suffix" (appended to the full name), "labels" and
"annotations". */}}
{{- define "ullage.metadata" -}}
{{- $root := .root }}
{{- $chart := printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- $release := dict "helm.sh/chart" $chart "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $selector := include "ullage.selector" . | fromYaml -}}
name: {{ include "ullage.fullname" $root }}{{ with .suffix }}-{{ . }}{{ end }}
namespace: {{ $root.Release.Namespace }}
labels:
  {{- include "ullage.stringMap" (list $release $root.Values.commonLabels .labels $selector) | nindent 2 }}
{{- with include "ullage.stringMap" (list $root.Values.commonAnnotations .annotations) }}
annotations:
  {{- . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The DNS name of a component's Service, which is also the domain of a StatefulSet's Pods. Takes (dict "root" $ "component" …). */}}
{{- define "ullage.domain" -}}
{{- $root := .root }}
{{- printf "%s-%s.%s.svc.%s" (include "ullage.fullname" $root) .component $root.Release.Namespace $root.Values.clusterDomain }}
{{- end }}

{{- define "ullage.metad.domain" -}}
{{- .Values.metad.advertiseDomain | default (include "ullage.domain" (dict "root" . "component" "metad")) }}
{{- end }}

{{/* The addresses of the first NUMBER metadata nodes. Takes (list $ NUMBER). */}}
{{- define "ullage.metad.addresses" -}}
{{- $root := index . 0 }}
{{- $addresses := list }}
{{- range until (int (index . 1)) }}
{{- $addresses = printf "%s-metad-%d.%s:9310" (include "ullage.fullname" $root) . (include "ullage.metad.domain" $root) | append $addresses }}
{{- end }}
{{- join "," $addresses }}
{{- end }}

{{/* The list of peers of the running metadata nodes. Empty if there are none, or if Helm cannot access the cluster. */}}
{{- define "ullage.metad.running" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-metad" (include "ullage.fullname" .)) }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}{{ if eq .name "ULLAGE_PEERS" }}{{ .value }}{{ end }}{{ end }}
{{- end }}
{{- end }}

{{/* The seed addresses for gateways and vendors, which need only one node that responds. Any majority of five nodes includes one of the
first three, so listing only those avoids a restart when the cluster grows from three nodes to five. */}}
{{- define "ullage.metad.seeds" -}}
{{- include "ullage.metad.addresses" (list . (min 3 (int .Values.metad.replicas))) }}
{{- end }}

{{/* The service account of all Pods except the one that generates Secrets. */}}
{{- define "ullage.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default (empty $account.create | ternary "default" (include "ullage.fullname" .)) }}
{{- end }}

{{- define "ullage.admin.scheme" -}}
{{- empty (.Values.adminTls).certSecret | ternary "http" "https" }}
{{- end }}

{{/* The gateways' admin API. */}}
{{- define "ullage.admin.url" -}}
{{- printf "%s://%s:9001" (include "ullage.admin.scheme" .) (include "ullage.domain" (dict "root" . "component" "admin")) }}
{{- end }}
