{{/* Names, labels, addresses. */}}

{{- define "ullage.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* Short enough for what is put behind it: a StatefulSet's name has room for 52 characters. */}}
{{- define "ullage.fullname" -}}
{{- $name := include "ullage.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $full | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* Of (dict "root" $ "component" …): labels that selectors have. They never change, since selectors cannot. */}}
{{- define "ullage.selector" -}}
app.kubernetes.io/name: {{ include "ullage.name" .root | quote }}
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* An object's metadata, of (dict "root" $ "component" …), and if need be "suffix" (behind the full name), "labels", "annotations". */}}
{{- define "ullage.metadata" -}}
{{- $root := .root }}
{{- $chart := printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- $release := dict "helm.sh/chart" $chart "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $selector := include "ullage.selector" . | fromYaml -}}
name: {{ include "ullage.fullname" $root }}{{ with .suffix }}-{{ . }}{{ end }}
namespace: {{ $root.Release.Namespace }}
labels:
  {{- include "ullage.texts" (list $release $root.Values.commonLabels .labels $selector) | nindent 2 }}
{{- with include "ullage.texts" (list $root.Values.commonAnnotations .annotations) }}
annotations:
  {{- . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Where Pods of a StatefulSet have their names: (dict "root" $ "component" …). */}}
{{- define "ullage.domain" -}}
{{- $root := .root }}
{{- printf "%s-%s.%s.svc.%s" (include "ullage.fullname" $root) .component $root.Release.Namespace $root.Values.clusterDomain }}
{{- end }}

{{- define "ullage.metad.domain" -}}
{{- .Values.metad.advertiseDomain | default (include "ullage.domain" (dict "root" . "component" "metad")) }}
{{- end }}

{{/* Addresses of the first metadata nodes, of (list $ NUMBER). */}}
{{- define "ullage.metad.addresses" -}}
{{- $root := index . 0 }}
{{- $addresses := list }}
{{- range until (int (index . 1)) }}
{{- $addresses = printf "%s-metad-%d.%s:9310" (include "ullage.fullname" $root) . (include "ullage.metad.domain" $root) | append $addresses }}
{{- end }}
{{- join "," $addresses }}
{{- end }}

{{/* What the metadata nodes that run know as the addresses of all of them. Empty where Helm does not see any. */}}
{{- define "ullage.metad.running" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-metad" (include "ullage.fullname" .)) }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}{{ if eq .name "ULLAGE_PEERS" }}{{ .value }}{{ end }}{{ end }}
{{- end }}
{{- end }}

{{/* Addresses for gateways and vendors. One that answers is enough for them, and of five nodes that work one is among the first
three: so they need not start anew when the nodes become more. */}}
{{- define "ullage.metad.known" -}}
{{- include "ullage.metad.addresses" (list . (min 3 (int .Values.metad.replicas))) }}
{{- end }}

{{/* The service account of all Pods except the one that generates Secrets. */}}
{{- define "ullage.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default (empty $account.create | ternary "default" (include "ullage.fullname" .)) }}
{{- end }}

{{/* The gateways' admin API. */}}
{{- define "ullage.admin.url" -}}
{{- printf "http://%s:9001" (include "ullage.domain" (dict "root" . "component" "admin")) }}
{{- end }}
