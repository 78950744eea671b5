{{- /* Renders nothing. Rejects combinations of values that pass the schema but cannot work, and names the values involved. */}}
{{- range $name, $class := .Values.classes }}
  {{- $data := int (include "ullage.class.dataShards" $class) }}
  {{- $parity := int (include "ullage.class.parityShards" $class) }}
  {{- if and (or $data $parity) (not (and $data $parity)) }}
    {{- fail (printf "classes.%s.dataShards and classes.%s.parityShards must be set together" $name $name) }}
  {{- end }}
  {{- if not (or $data $class.copies) }}
    {{- fail (printf "classes.%s.copies is missing: set it, or set dataShards and parityShards" $name) }}
  {{- end }}
{{- end }}
{{- $vendor := .Values.vendor }}
{{- if eq $vendor.kind "DaemonSet" }}
  {{- if not $vendor.hostPaths }}{{ fail "vendor.hostPaths is empty: with vendor.kind=DaemonSet, list the host directories in which vendors store data" }}{{ end }}
{{- else if not (.Values.node).enabled }}
  {{- if $vendor.hostPaths }}{{ fail "vendor.hostPaths requires vendor.kind=DaemonSet. A StatefulSet uses the volumes of vendor.persistence" }}{{ end }}
  {{- range $name, $class := include "ullage.classes" . | fromYaml }}
    {{- $shards := int (include "ullage.class.shards" $class) }}
    {{- if and (gt $shards (int $vendor.replicas)) (not $.Values.metad.advertiseDomain) }}
      {{- fail (printf "classes.%s.dataShards and parityShards add up to %d, but vendor.replicas is only %d: each shard must be stored on a different vendor" $name $shards (int $vendor.replicas)) }}
    {{- end }}
    {{- if and (not $shards) (gt (int $class.copies) (int $vendor.replicas)) (not $.Values.metad.advertiseDomain) }}
      {{- fail (printf "classes.%s.copies is %d, but vendor.replicas is only %d: each copy must be stored on a different vendor" $name (int $class.copies) (int $vendor.replicas)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Helm turns an unquoted 000000000002 into 2, and a Deny on that account would deny nothing. */}}
{{- with regexFind `(?i)"[a-z0-9]+:[a-z]*account":(\[("[^"]*",)*)?[0-9]{1,11}[],}]` (list .Values.policies .Values.users .Values.buckets | toJson) }}
  {{- fail (printf "the account number under %s in a policy has lost its leading zeros: put it in quotes" (regexFind `^"[^"]*"` .)) }}
{{- end }}

{{- /* In an upgrade, the user may exist already, and then keeps its rights. The apply job refuses a new one. */}}
{{- range $number, $user := .Values.users }}
  {{- if and $.Release.IsInstall (not (or $user.policy $user.policies $user.groups)) (eq ($user.admin | default "none") "none") }}
    {{- fail (printf "users.%d.policy is missing: set it to readonly (every bucket), readwrite (every bucket), none, or the name of an entry in policies" $number) }}
  {{- end }}
{{- end }}

{{- $metad := .Values.metad }}
{{- range $component, $settings := pick .Values (empty (.Values.node).enabled | ternary "metad" "node") }}
  {{- $spare := div (sub (int $settings.replicas) 1) 2 | int }}
  {{- if and $settings.podDisruptionBudget.enabled $spare (gt (int $settings.podDisruptionBudget.maxUnavailable) $spare) }}
    {{- fail (printf "%s.podDisruptionBudget.maxUnavailable must not be more than %d: the store needs a majority of its %d metadata nodes" $component $spare (int $settings.replicas)) }}
  {{- end }}
{{- end }}

{{- $autoscaling := .Values.gateway.autoscaling }}
{{- if $autoscaling.enabled }}
  {{- if not (dig "requests" "cpu" "" .Values.gateway.resources) }}
    {{- fail "gateway.autoscaling targets a percentage of the requested CPU: set gateway.resources.requests.cpu" }}
  {{- end }}
  {{- if gt (int $autoscaling.minReplicas) (int $autoscaling.maxReplicas) }}
    {{- fail "gateway.autoscaling.minReplicas must not be greater than maxReplicas" }}
  {{- end }}
{{- end }}

{{- if (.Values.outsideVendors).enabled }}
  {{- if not $metad.advertiseDomain }}
    {{- fail "outsideVendors.enabled requires metad.advertiseDomain: set the domain in which vendors look up the metadata nodes and gateways" }}
  {{- end }}
  {{- if $autoscaling.enabled }}
    {{- fail "outsideVendors.enabled publishes each gateway under its own name, so their number must be fixed: disable gateway.autoscaling" }}
  {{- end }}
{{- else if (.Values.vendor.config).outbound_only }}
  {{- fail "vendor.config.outbound_only requires the gateways' vendor port: set outsideVendors.enabled" }}
{{- end }}

{{- if ne (empty .Values.auth.rootUser) (empty .Values.auth.rootPassword) }}
  {{- fail "auth.rootUser and auth.rootPassword must be set together: set both, or neither to generate a key pair" }}
{{- end }}
{{- if and .Values.tls.enabled (not .Values.tls.certSecret) }}{{ fail "tls.certSecret is empty: set it to the Secret that contains the certificate" }}{{ end }}
{{- if and .Values.ingress.enabled (not .Values.ingress.hosts) }}{{ fail "ingress.hosts is empty: set the host name of the S3 API" }}{{ end }}
{{- if and .Values.httpRoute.enabled (not .Values.httpRoute.parentRefs) }}{{ fail "httpRoute.parentRefs is empty: set the Gateway to attach the route to" }}{{ end }}
{{- $console := (.Values.console).ingress | default dict }}
{{- if $console.enabled }}
  {{- if not $console.hosts }}{{ fail "console.ingress.hosts is empty: set the console's host name" }}{{ end }}
  {{- $s3 := concat (.Values.ingress.enabled | ternary .Values.ingress.hosts list) (.Values.httpRoute.enabled | ternary .Values.httpRoute.hostnames list) }}
  {{- range compact (list .Values.gateway.domain .Values.gateway.websiteDomain) }}{{ $s3 = concat $s3 (list . (printf "*.%s" .)) }}{{ end }}
  {{- range $host := $console.hosts }}
    {{- range $s3 }}
      {{- if or (eq . $host) (and (hasPrefix "*." .) (hasSuffix (trimPrefix "*" .) $host)) }}
        {{- fail (printf "console.ingress.hosts has %s, which also serves buckets (%s). Give the console its own host name, or pages in buckets could use its sessions" $host .) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and .Values.networkPolicy.enabled (not .Values.networkPolicy.consoleFrom) }}
    {{- fail "networkPolicy.consoleFrom is empty, so the policy would block console.ingress: add the Pods of the ingress controller" }}
  {{- end }}
{{- end }}
{{- if and $vendor.zone (eq ($vendor.failureDomain | default "zone") "host") }}
  {{- fail "vendor.zone puts all vendors in one zone, and vendor.failureDomain=host makes each host a zone: set only one of them" }}
{{- end }}
{{- if and ($.Values.gateway.clusterIssuer).enabled .Values.networkPolicy.enabled (not .Values.networkPolicy.gatewayEgress) }}
  {{- fail "networkPolicy.gatewayEgress is empty, so the policy would block gateway.clusterIssuer: add a rule for the API server" }}
{{- end }}
{{- $backup := .Values.backup }}
{{- $restoresExternal := and (.Values.restore).enabled (ne (include "ullage.restore.access" . | fromYaml).place "vendors") }}
{{- if or $backup.enabled $restoresExternal }}
  {{- if eq (empty $backup.target) (empty $backup.existingClaim) }}
    {{- fail "an external backup requires one location: set exactly one of backup.target and backup.existingClaim" }}
  {{- end }}
  {{- if and $backup.target (not $backup.existingSecret) }}{{ fail "backup.existingSecret is empty: set it to the Secret that contains the credentials for backup.target" }}{{ end }}
{{- end }}

{{- /* The remaining checks compare the values with the running workloads, so they apply only if Helm can access the cluster. */}}
{{- range $component, $settings := pick .Values "metad" "vendor" }}
  {{- $name := printf "%s-%s" (include "ullage.fullname" $) $component }}
  {{- $claims := dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name) }}
  {{- with and (ne ($settings.kind | default "") "DaemonSet") $claims }}
    {{- $size := (first .).spec.resources.requests.storage }}
    {{- if ne (include "ullage.bytes" $size) (include "ullage.bytes" $settings.persistence.size) }}
      {{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $settings.persistence.size))) | toJson }}
      {{- fail (printf "%s.persistence.size was %s, and Kubernetes cannot change the volume size in a StatefulSet. Run these commands to resize each claim and delete the StatefulSet without its Pods, then upgrade again:\n\n  kubectl -n %s get pvc -o name -l app.kubernetes.io/instance=%s,app.kubernetes.io/component=%s | xargs -n 1 kubectl -n %s patch --patch '%s'\n  kubectl -n %s delete statefulset %s --cascade=orphan\n" $component $size $.Release.Namespace $.Release.Name $component $.Release.Namespace $patch $.Release.Namespace $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* A preview of an earlier time needs a majority of the metadata nodes, so a rolling update would stall at the first Pod. */}}
{{- if and (.Values.restore).enabled .Values.restore.until }}
  {{- $name := printf "%s-%s" (include "ullage.fullname" .) (empty (.Values.node).enabled | ternary "metad" "node") }}
  {{- $place := (include "ullage.restore.access" . | fromYaml).place }}
  {{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    {{- $env := dict }}
    {{- range .env }}{{ $_ := set $env .name (.value | default "") }}{{ end }}
    {{- if or (ne (get $env "ULLAGE_RESTORE_FROM") $place) (ne (get $env "ULLAGE_RESTORE_UNTIL") $.Values.restore.until) }}
      {{- fail (printf "restore.until would start a new read-only preview of the store at %s. If you do not want that, set restore.enabled=false. Otherwise stop all metadata nodes with this command, which keeps their volumes, and upgrade again:\n\n  kubectl -n %s delete statefulset %s --cascade=foreground\n" $.Values.restore.until $.Release.Namespace $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* A removed metadata node can rejoin only with an empty volume. Count the current nodes by their list of peers, because the
StatefulSet may have been scaled by hand. */}}
{{- $name := printf "%s-metad" (include "ullage.fullname" .) }}
{{- $peers := int $metad.replicas }}
{{- with include "ullage.metad.running" . }}{{ $peers = splitList "," . | len }}{{ end }}
{{- $old := list }}
{{- range untilStep $peers (int $metad.replicas) 1 }}
  {{- $claim := printf "data-%s-%d" $name . }}
  {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}{{ $old = append $old $claim }}{{ end }}
{{- end }}
{{- with $old }}
  {{- fail (printf "metad.replicas was increased, but the volumes of previously removed metadata nodes still exist. Delete them, then upgrade again:\n\n  kubectl -n %s delete pvc %s\n" $.Release.Namespace (join " " .)) }}
{{- end }}
{{- $removed := include "ullage.removedReplicas" (list . "vendor") | int }}
{{- if and $removed (not $vendor.allowScaleDown) }}
  {{- fail (printf "this upgrade would remove %d of the vendors, along with the copies that they store. Either keep the previous vendor.replicas and vendor.kind, or drain the highest-numbered vendors first (ullage admin vendor drain NAME) and set vendor.allowScaleDown" $removed) }}
{{- end }}
{{- $daemons := lookup "apps/v1" "DaemonSet" .Release.Namespace (printf "%s-vendor" (include "ullage.fullname" .)) }}
{{- if and $daemons (eq $vendor.kind "StatefulSet") (not $vendor.allowScaleDown) }}
  {{- fail "vendor.kind was DaemonSet: this upgrade would remove all of its vendors, along with the copies that they store. If you intend this, set vendor.allowScaleDown" }}
{{- end }}
