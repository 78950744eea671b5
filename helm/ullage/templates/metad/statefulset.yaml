{{- if not (.Values.node).enabled }}
{{- $settings := .Values.metad }}
{{- $restore := dict }}
{{- if (.Values.restore).enabled }}
{{- $restore = include "ullage.restore.access" . | fromYaml }}
{{- /* A node responds to probes only once it has read the backup, which can take hours. */}}
{{- $settings = mergeOverwrite (deepCopy $settings) (dict "startupProbe" (dict "failureThreshold" 100000)) }}
{{- end }}
{{- $context := dict "root" . "component" "metad" "settings" $settings }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ullage.metadata" (merge (dict "suffix" "metad") $context) | nindent 2 }}
spec:
  replicas: {{ $settings.replicas }}
  serviceName: {{ include "ullage.fullname" . }}-metad
  # The first node waits for all others before it bootstraps the cluster.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "ullage.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- $annotations := include "ullage.pod.scrapeAnnotations" (merge (dict "port" 9311) $context) | fromYaml }}
      {{- include "ullage.pod.metadata" (merge (dict "annotations" $annotations) $context) | nindent 6 }}
    spec:
      {{- include "ullage.pod.spread" $context | nindent 6 }}
      terminationGracePeriodSeconds: {{ $settings.terminationGracePeriodSeconds }}
      containers:
        - {{ include "ullage.container" $context | indent 10 | trim }}
          args: [metad]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ULLAGE_DATA, value: /var/lib/ullage}
            - {name: ULLAGE_LISTEN, value: ":9310"}
            - {name: ULLAGE_ADMIN_LISTEN, value: ":9311"}
            # This must match the node's entry in the list of peers exactly.
            - {name: ULLAGE_ADVERTISE, value: "$(POD_NAME).{{ include "ullage.metad.domain" . }}:9310"}
            - {name: ULLAGE_PEERS, value: {{ include "ullage.metad.addresses" (list . $settings.replicas) | quote }}}
            - {name: ULLAGE_CLUSTER_SECRET_FILE, value: /etc/ullage/secrets/cluster}
            - {name: ULLAGE_JOIN_KEY_FILE, value: /etc/ullage/secrets/join}
            {{- if $restore }}
            {{- include "ullage.restore.env" . | trim | nindent 12 }}
            {{- end }}
            {{- if .Values.metrics.tokenSecret }}
            - {name: ULLAGE_METRICS_TOKEN_FILE, value: /etc/ullage/secrets/metrics-token}
            {{- end }}
            {{- with include "ullage.env" $settings }}{{ . | nindent 12 }}{{ end }}
          ports:
            - {name: metad, containerPort: 9310}
            - {name: admin, containerPort: 9311}
          {{- include "ullage.probes" $context | trim | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ullage}
            - {{ include "ullage.secrets.mount" . }}
            {{- with $restore.mounts }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- with $settings.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {{ include "ullage.secrets.volume" (list . "cluster" "join" "metrics") | indent 10 | trim }}
        {{- with $restore.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- with $settings.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- include "ullage.claims" $context | nindent 2 }}
{{- end }}
