{{/* Helpers that convert values for use in manifests. */}}

{{/* Formats a value as a string. Helm parses numbers as floats, which would otherwise be printed as 1e+06. */}}
{{- define "ullage.string" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Merges a list of maps. Later maps take precedence, and null removes an entry. */}}
{{- define "ullage.overlay" -}}
{{- $all := dict }}
{{- range . }}
{{- range $key, $value := . }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $all $key }}{{ else }}{{ $_ := set $all $key $value }}{{ end }}
{{- end }}
{{- end }}
{{- with $all }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* Like "ullage.overlay", for labels and annotations, whose values must be strings. */}}
{{- define "ullage.stringMap" -}}
{{- $all := dict }}
{{- range . }}
{{- range $key, $value := . }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $all $key }}{{ else }}{{ $_ := set $all $key (include "ullage.string" $value) }}{{ end }}
{{- end }}
{{- end }}
{{- with $all }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* A container's environment variables, from a service's `config` (keyed by setting name) and its `extraEnv`. */}}
{{- define "ullage.env" -}}
{{- $entries := list }}
{{- range $name, $value := .config }}
{{- $entries = dict "name" (printf "ULLAGE_%s" (upper $name)) "value" (include "ullage.string" $value) | append $entries }}
{{- end }}
{{- with concat $entries .extraEnv }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* The `storageClassName` of a claim. Takes the `persistence` values. */}}
{{- define "ullage.storageClass" -}}
{{- if eq .storageClass "-" }}storageClassName: ""
{{- else if .storageClass }}storageClassName: {{ .storageClass }}
{{- end }}
{{- end }}

{{/* The contents of a file in the chart. Takes (list $ PATH). */}}
{{- define "ullage.file" -}}
{{- $text := (index . 0).Files.Get (index . 1) }}
{{- if not $text }}
{{- fail (printf "%s is missing from this copy of the chart, because `files` is a symbolic link in the repository. Install the archive that `helm package` creates" (index . 1)) }}
{{- end }}
{{- $text }}
{{- end }}

{{/* Converts a Kubernetes quantity to bytes, so that 1Gi and 1024Mi compare as equal. */}}
{{- define "ullage.bytes" -}}
{{- $number := regexFind "^[0-9.]+" . | float64 }}
{{- $unit := regexFind "[a-zA-Z]+$" . }}
{{- $base := hasSuffix "i" $unit | ternary 1024 1000 }}
{{- range until (index (dict "" 0 "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trimSuffix "i" $unit)) }}{{ $number = mulf $number $base }}{{ end }}
{{- printf "%.0f" $number }}
{{- end }}

{{/* The desired number of Pods in a component's StatefulSet. Takes (list $ COMPONENT). */}}
{{- define "ullage.desiredReplicas" -}}
{{- $settings := get (index . 0).Values (index . 1) }}
{{- eq (get $settings "kind") "DaemonSet" | ternary 0 $settings.replicas }}
{{- end }}

{{/* The number of Pods that this upgrade removes from that StatefulSet. 0 if Helm cannot access the cluster. */}}
{{- define "ullage.removedReplicas" -}}
{{- $root := index . 0 }}
{{- $current := lookup "apps/v1" "StatefulSet" $root.Release.Namespace (printf "%s-%s" (include "ullage.fullname" $root) (index . 1)) }}
{{- $desired := include "ullage.desiredReplicas" . | int }}
{{- max 0 (sub (dig "spec" "replicas" $desired $current | int) $desired) }}
{{- end }}

{{/* The number of data or parity shards of a class, under either spelling, or 0. Takes the class. */}}
{{- define "ullage.class.dataShards" }}{{ int (.dataShards | default .data_shards) }}{{ end }}
{{- define "ullage.class.parityShards" }}{{ int (.parityShards | default .parity_shards) }}{{ end }}

{{/* The total number of shards of a class, or 0 if it is replicated. Takes the class. */}}
{{- define "ullage.class.shards" }}{{ add (include "ullage.class.dataShards" .) (include "ullage.class.parityShards" .) }}{{ end }}

{{/* The classes to apply, as YAML. Helm merges the default `copies` into STANDARD, so shards take precedence. */}}
{{- define "ullage.classes" -}}
{{- $classes := dict }}
{{- range $name, $class := .Values.classes }}
{{- if ne (include "ullage.class.shards" $class) "0" }}
{{- $class = omit $class "copies" }}
{{- /* A node is one zone, which may otherwise hold only `parityShards` shards. They are still spread over the machines. */}}
{{- if and ($.Values.node).enabled (not $class.zones) }}{{ $_ := set $class "zones" 1 }}{{ end }}
{{- $_ := set $classes $name $class }}
{{- else if ne (toString $class.copies) "auto" }}{{ $_ := set $classes $name $class }}
{{- else if not ($.Values.node).enabled }}{{ $_ := set (deepCopy $class) "copies" 2 | set $classes $name }}
{{- else if or (ne $name "STANDARD") $class.zones (omit $class "copies" "zones") }}
{{- fail (printf "classes.%s.copies is missing: with node.enabled, the store chooses the layout only for a STANDARD class without other values. Set copies, or dataShards and parityShards" $name) }}
{{- end }}
{{- end }}
{{- toYaml $classes }}
{{- end }}
