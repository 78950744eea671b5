{{- if (.Values.node).enabled }}
{{- $settings := deepCopy .Values.node }}
{{- /* A node has the settings of all three services. Its `region` is that of S3. */}}
{{- $config := dict }}
{{- range $service := list "metad" "vendor" "gateway" }}
{{- range $name, $value := (get $.Values $service).config }}{{ $_ := set $config (eq $name "region" | ternary "vendor_region" $name) $value }}{{ end }}
{{- end }}
{{- $_ := set $settings "config" $config }}
{{- $context := dict "root" . "component" "node" "settings" $settings "https" (not (empty (.Values.adminTls).certSecret)) }}
{{- $name := printf "%s-node" (include "ullage.fullname" .) }}
{{- $domain := include "ullage.domain" $context }}
{{- $peers := list }}
{{- range until (int $settings.replicas) }}{{ $peers = printf "%s-%d.%s" $name . $domain | append $peers }}{{ end }}
{{- $options := include "ullage.vendor.keepFree" $settings.disks }}
{{- with $settings.disks.deviceClass }}{{ $options = printf "%s,class=%s" $options . }}{{ end }}
{{- $disks := list }}
{{- range until (int $settings.disks.count) }}{{ $disks = printf "/mnt/disk-%d%s" . $options | append $disks }}{{ end }}
{{- $restore := dict }}
{{- if (.Values.restore).enabled }}{{ $restore = include "ullage.restore.access" . | fromYaml }}{{ end }}
{{- /* The store counts each Pod as a machine, so it would overstate its protection if two shared a host. */}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "ullage.selector" $context | fromYaml)) }}
{{- $affinity := dict "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ullage.metadata" (merge (dict "suffix" "node") $context) | nindent 2 }}
spec:
  replicas: {{ $settings.replicas }}
  serviceName: {{ $name }}
  # The first node waits for all others before it bootstraps the cluster.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "ullage.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- include "ullage.gateway.metadata" $context | nindent 6 }}
    spec:
      {{- include "ullage.pod.spread" (merge (dict "affinity" $affinity) $context) | nindent 6 }}
      terminationGracePeriodSeconds: {{ $settings.terminationGracePeriodSeconds }}
      containers:
        - {{ include "ullage.container" $context | indent 10 | trim }}
          args: [node]
          env:
            - name: ULLAGE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # The Pod's name may not resolve yet, so the node cannot derive the IP family from it.
            - name: ULLAGE_BIND
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: ULLAGE_ADDRESS, value: "$(ULLAGE_NAME).{{ $domain }}"}
            - {name: ULLAGE_PEERS, value: {{ join "," $peers | quote }}}
            - {name: ULLAGE_DATA, value: /var/lib/ullage}
            - {name: ULLAGE_DISK, value: {{ join ";" $disks | quote }}}
            - {name: ULLAGE_LISTEN, value: ":9000"}
            - {name: ULLAGE_ADMIN_LISTEN, value: ":9001"}
            - {name: ULLAGE_SECRET_FILE, value: /etc/ullage/secrets}
            # These two are for `ullage admin` in this container.
            - {name: ULLAGE_ROOT_ACCESS_KEY_FILE, value: /etc/ullage/secrets/root_access_key}
            - {name: ULLAGE_ROOT_SECRET_KEY_FILE, value: /etc/ullage/secrets/root_secret_key}
            # After the gateway has stopped, the disks keep serving while another node is offline. The last 30 s are reserved for the shutdown.
            {{- $reserved := add (include "ullage.gateway.shutdownDelay" .) .Values.gateway.drainSeconds 30 }}
            - {name: ULLAGE_SHUTDOWN_TIMEOUT_S, value: {{ sub $settings.terminationGracePeriodSeconds $reserved | max 0 | quote }}}
            {{- if $restore }}
            {{- include "ullage.restore.env" . | trim | nindent 12 }}
            {{- end }}
            {{- include "ullage.gateway.env" $context | trim | nindent 12 }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9001}
            - {name: metad, containerPort: 9310}
            - {name: metad-admin, containerPort: 9311}
            - {name: vendor, containerPort: 9320}
            - {name: probe, containerPort: 9320, protocol: UDP}
          # The gateway can be ready through the other nodes, but a rolling upgrade must wait until this replica has caught up.
          # No probe depends on a disk, because a failed disk must not stop the others.
          startupProbe:
            httpGet: {path: /health/ready, port: metad-admin}
            {{- toYaml $settings.startupProbe | nindent 12 }}
          livenessProbe:
            httpGet: {path: /health/live, port: metad-admin}
            {{- toYaml $settings.livenessProbe | nindent 12 }}
          readinessProbe:
            httpGet: {path: /health/ready, port: admin{{ if $context.https }}, scheme: HTTPS{{ end }}}
            {{- toYaml $settings.readinessProbe | nindent 12 }}
          volumeMounts:
            {{- range $number, $_ := $disks }}
            - {name: disk-{{ $number }}, mountPath: /mnt/disk-{{ $number }}}
            {{- end }}
            {{- include "ullage.gateway.mounts" $context | nindent 12 }}
            {{- with $restore.mounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {{ include "ullage.secrets.volume" (list . "node") | indent 10 | trim }}
        {{- with include "ullage.gateway.volumes" $context | trim }}{{ . | nindent 8 }}{{ end }}
        {{- with $restore.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- include "ullage.claims" $context | nindent 2 }}
{{- end }}
