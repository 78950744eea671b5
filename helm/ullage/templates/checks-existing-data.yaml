{{- /* Renders nothing. Volumes outlive `helm uninstall`, so the claims in the namespace show whether a store already exists and how
many Pods it had. Without access to the cluster (`helm template`, Argo CD), `lookup` finds nothing and these checks pass. */}}
{{- $fullname := include "ullage.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $claims := dict "metad" list "vendor" list "node" list }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
  {{- $claim := .metadata }}
  {{- range $component := keys $claims }}
    {{- if and (regexMatch (printf "^(data|disk-[0-9]+)-%s-%s-[0-9]+$" (regexQuoteMeta $fullname) $component) $claim.name) (not $claim.deletionTimestamp) }}
      {{- $_ := append (get $claims $component) $claim.name | set $claims $component }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $node := .Values.node | default dict }}
{{- with empty $node.enabled | ternary $claims.node (concat $claims.metad $claims.vendor) }}
  {{- fail (printf "node.enabled cannot be changed for an existing store, because no Pod would use its volumes: %s. Set node.enabled=%t. To move the data, install a second release and run `ullage admin import` there" (join ", " .) (empty $node.enabled)) }}
{{- end }}
{{- $unused := list }}
{{- range $claims.node }}
  {{- $parts := splitList "-" . }}
  {{- if or (ge (last $parts | atoi) (int $node.replicas)) (and (hasPrefix "disk-" .) (ge (index $parts 1 | atoi) (int $node.disks.count))) }}
    {{- $unused = append $unused . }}
  {{- end }}
{{- end }}
{{- with $unused }}
  {{- fail (printf "the existing store has volumes that no Pod would use, which can make its data unavailable: %s. Keep the previous node.replicas and node.disks.count. If these volumes were already removed from the store, delete their claims" (join ", " .)) }}
{{- end }}
{{- if $node.enabled }}
  {{- $name := printf "%s-node" $fullname }}
  {{- $templates := dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" $namespace $name) }}
  {{- $orphan := printf "kubectl -n %s delete statefulset %s --cascade=orphan" $namespace $name }}
  {{- if and $templates (ne (len $templates) (add1 $node.disks.count | int)) }}
    {{- fail (printf "node.disks.count was %d, and Kubernetes cannot change the volumes of a StatefulSet. Delete the StatefulSet without its Pods, upgrade again without --wait, and then delete the Pods one at a time, starting with %s-0:\n\n  %s\n" (sub (len $templates) 1) $name $orphan) }}
  {{- end }}
  {{- range $templates }}
    {{- $key := eq .metadata.name "data" | ternary "persistence" "disks" }}
    {{- $size := (get $node $key).size }}
    {{- if ne (include "ullage.bytes" .spec.resources.requests.storage) (include "ullage.bytes" $size) }}
      {{- $resized := list }}
      {{- range $claims.node }}{{ if eq (hasPrefix "disk-" .) (eq $key "disks") }}{{ $resized = append $resized . }}{{ end }}{{ end }}
      {{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $size))) | toJson }}
      {{- fail (printf "node.%s.size was %s, and Kubernetes cannot change the volume size in a StatefulSet. Run these commands to resize each claim and delete the StatefulSet without its Pods, then upgrade again:\n\n  kubectl -n %s patch pvc %s --patch '%s'\n  %s\n" $key .spec.resources.requests.storage $namespace (join " " $resized) $patch $orphan) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and .Values.secrets.create (or $claims.metad $claims.vendor $claims.node) }}
  {{- range $kind, $what := dict "kek" "key-encryption key" "cluster" "cluster secret" }}
    {{- $name := include "ullage.secret.name" (list $ $kind) }}
    {{- if not (or (get $.Values.secrets $kind).existingSecret (lookup "v1" "Secret" $namespace $name)) }}
      {{- fail (printf "the Secret %s is missing, but the store's volumes exist, and a new %s would not work with them. Restore the Secret from your copy, or name it in secrets.%s.existingSecret. To delete all stored data and start an empty store instead, uninstall the release and run:\n\n  kubectl -n %s delete pvc,secret --selector app.kubernetes.io/instance=%s\n" $name $what $kind $namespace $.Release.Name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* While a workload exists, checks.yaml and the shrink Jobs guard it. Otherwise no gateway can report whether a volume is empty,
so vendor.allowScaleDown does not help. */}}
{{- $running := dict }}
{{- range $component, $names := omit $claims "node" }}
  {{- $name := printf "%s-%s" $fullname $component }}
  {{- $_ := or (lookup "apps/v1" "StatefulSet" $namespace $name) (lookup "apps/v1" "DaemonSet" $namespace $name) | set $running $component }}
  {{- $desired := include "ullage.desiredReplicas" (list $ $component) | int }}
  {{- $unused := list }}
  {{- $needed := 0 }}
  {{- range $names }}
    {{- $number := splitList "-" . | last | atoi }}
    {{- $needed = max $needed (add1 $number) }}
    {{- if ge $number $desired }}{{ $unused = append $unused . }}{{ end }}
  {{- end }}
  {{- if and $unused (not (get $running $component)) }}
    {{- $kind := eq $component "vendor" | ternary "vendor.kind=StatefulSet and " "" }}
    {{- fail (printf "the existing store has volumes that no Pod would use, which can make its data unavailable: %s. Install with %s%s.replicas=%d, then scale down as the chart's README describes. If these Pods were already removed from the store, delete their claims:\n\n  kubectl -n %s delete pvc %s\n" (join ", " $unused) $kind $component $needed $namespace (join " " $unused)) }}
  {{- end }}
{{- end }}
{{- if and $claims.metad (not (or $claims.vendor $running.vendor .Values.vendor.allowScaleDown)) (eq .Values.vendor.kind "StatefulSet") }}
  {{- fail "the existing store has metadata volumes but no vendor volumes, so new vendors would not have its objects. If its vendors were a DaemonSet, set vendor.kind=DaemonSet. To continue with empty vendors, set vendor.allowScaleDown" }}
{{- end }}
