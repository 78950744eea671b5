{{/* The Pod template of vendors, for a StatefulSet or a DaemonSet. Takes (dict "root" $ "component" "vendor" "settings" .Values.vendor). */}}

{{- define "ullage.vendor.template" -}}
{{- $root := .root }}
{{- $settings := .settings }}
{{- $isStatefulSet := eq $settings.kind "StatefulSet" -}}
metadata:
  {{- $annotations := include "ullage.pod.scrapeAnnotations" (merge (dict "port" 9321) .) | fromYaml }}
  {{- include "ullage.pod.metadata" (merge (dict "annotations" $annotations) .) | nindent 2 }}
spec:
  {{- include ($isStatefulSet | ternary "ullage.pod.spread" "ullage.pod.spec") . | nindent 2 }}
  terminationGracePeriodSeconds: {{ $settings.terminationGracePeriodSeconds }}
  containers:
    - {{ include "ullage.container" . | indent 6 | trim }}
      args: [vendor-agent]
      env:
        {{- if $isStatefulSet }}
        - name: ULLAGE_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - {name: ULLAGE_ADVERTISE, value: "$(ULLAGE_NAME).{{ include "ullage.domain" . }}:9320"}
        - {name: ULLAGE_DATA, value: /var/lib/ullage/agent}
        - {name: ULLAGE_DEVICE, value: {{ printf "/var/lib/ullage/device,class=%s%s" $settings.persistence.deviceClass (include "ullage.vendor.keepFree" $settings.persistence) | quote }}}
        {{- else }}
        - name: ULLAGE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        - {name: ULLAGE_ADVERTISE, value: "$(POD_IP):9320"}
        - {name: ULLAGE_DATA, value: /var/lib/ullage/0/agent}
        - {name: ULLAGE_DEVICE, value: {{ include "ullage.vendor.devices" . | quote }}}
        {{- end }}
        - name: ULLAGE_ZONE
          {{- if $settings.zone }}
          value: {{ $settings.zone | quote }}
          {{- else if eq ($settings.failureDomain | default "zone") "host" }}
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          {{- else }}
          # Kubernetes copies this label from the node. If it does not, the vendor has no zone.
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
          {{- end }}
        - name: ULLAGE_MACHINE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - {name: ULLAGE_LISTEN, value: ":9320"}
        - {name: ULLAGE_ADMIN_LISTEN, value: ":9321"}
        - {name: ULLAGE_METAD, value: {{ include "ullage.metad.seeds" $root | quote }}}
        - {name: ULLAGE_JOIN_KEY_FILE, value: /etc/ullage/secrets/join}
        # The vendor keeps serving while vendors in other zones are offline. The last 30 s are reserved for the shutdown.
        - {name: ULLAGE_SHUTDOWN_TIMEOUT_S, value: {{ sub $settings.terminationGracePeriodSeconds 30 | max 0 | quote }}}
        {{- if $root.Values.metrics.tokenSecret }}
        - {name: ULLAGE_METRICS_TOKEN_FILE, value: /etc/ullage/secrets/metrics-token}
        {{- end }}
        {{- with include "ullage.env" (dict "config" $settings.config "extraEnv" $settings.extraEnv) }}{{ . | nindent 8 }}{{ end }}
      ports:
        - {name: vendor, containerPort: 9320}
        - {name: probe, containerPort: 9320, protocol: UDP}
        - {name: admin, containerPort: 9321}
      {{- include "ullage.probes" . | trim | nindent 6 }}
      volumeMounts:
        {{- if $isStatefulSet }}
        - {name: data, mountPath: /var/lib/ullage}
        {{- else }}
        {{- range $number, $_ := $settings.hostPaths }}
        - {name: disk-{{ $number }}, mountPath: /var/lib/ullage/{{ $number }}}
        {{- end }}
        {{- end }}
        - {{ include "ullage.secrets.mount" . }}
        {{- with $settings.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - {{ include "ullage.secrets.volume" (list $root "join" "metrics") | indent 6 | trim }}
    {{- if not $isStatefulSet }}
    {{- range $number, $disk := $settings.hostPaths }}
    # The directory must exist, so that a missing mount is not replaced by a new directory on the root disk.
    - {name: disk-{{ $number }}, hostPath: {path: {{ kindIs "map" $disk | ternary (get (kindIs "map" $disk | ternary $disk (dict)) "path") $disk | quote }}, type: Directory}}
    {{- end }}
    {{- end }}
    {{- with $settings.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{- define "ullage.vendor.devices" -}}
{{- $devices := list }}
{{- range $number, $disk := .settings.hostPaths }}
{{- $device := printf "/var/lib/ullage/%d/device" $number }}
{{- with $disk.capacity }}{{ $device = printf "%s,capacity=%s" $device (include "ullage.string" .) }}{{ end }}
{{- $device = print $device (include "ullage.vendor.keepFree" $disk) }}
{{- $devices = printf "%s,class=%s" $device ($disk.class | default "ssd") | append $devices }}
{{- end }}
{{- join ";" $devices }}
{{- end }}

{{/* The keep_free option of a device, if its values set one. 0 is a value, so `with` cannot be used. */}}
{{- define "ullage.vendor.keepFree" -}}
{{- if and (not (kindIs "invalid" .keepFree)) (ne (toString .keepFree) "") }},keep_free={{ include "ullage.string" .keepFree }}{{ end }}
{{- end }}
