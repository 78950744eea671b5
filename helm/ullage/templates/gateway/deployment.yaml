{{- if not (.Values.node).enabled }}
{{- $settings := .Values.gateway }}
{{- $adminCert := (.Values.adminTls).certSecret }}
{{- $context := dict "root" . "component" "gateway" "settings" $settings "https" (not (empty $adminCert)) }}
{{- /* Outside vendors address each gateway by its own name, which only a StatefulSet keeps. */}}
{{- $published := (.Values.outsideVendors).enabled }}
apiVersion: apps/v1
kind: {{ if $published }}StatefulSet{{ else }}Deployment{{ end }}
metadata:
  {{- include "ullage.metadata" (merge (dict "suffix" "gateway") $context) | nindent 2 }}
spec:
  {{- if not $settings.autoscaling.enabled }}
  replicas: {{ $settings.replicas }}
  {{- end }}
  {{- if $published }}
  serviceName: {{ include "ullage.fullname" . }}-admin
  podManagementPolicy: Parallel
  {{- else }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  {{- end }}
  selector:
    matchLabels:
      {{- include "ullage.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- include "ullage.gateway.metadata" $context | nindent 6 }}
    spec:
      {{- include "ullage.pod.spread" $context | nindent 6 }}
      terminationGracePeriodSeconds: {{ $settings.terminationGracePeriodSeconds | default (add (include "ullage.gateway.shutdownDelay" .) $settings.drainSeconds 15) }}
      containers:
        - {{ include "ullage.container" $context | indent 10 | trim }}
          args: [gateway]
          env:
            - {name: ULLAGE_DATA, value: /var/lib/ullage}
            - {name: ULLAGE_LISTEN, value: ":9000"}
            - {name: ULLAGE_ADMIN_LISTEN, value: ":9001"}
            {{- if $published }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ULLAGE_VENDOR_LISTEN, value: ":9330"}
            - {name: ULLAGE_VENDOR_ADVERTISE, value: "$(POD_NAME).{{ .Values.metad.advertiseDomain }}:9330"}
            {{- end }}
            - {name: ULLAGE_METAD, value: {{ include "ullage.metad.seeds" . | quote }}}
            - {name: ULLAGE_CLUSTER_SECRET_FILE, value: /etc/ullage/secrets/cluster}
            - {name: ULLAGE_KEK_FILE, value: /etc/ullage/secrets/kek}
            {{- include "ullage.root.keys" . | nindent 12 }}
            {{- include "ullage.gateway.env" $context | trim | nindent 12 }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9001}
            {{- if $published }}
            - {name: vendors, containerPort: 9330}
            {{- end }}
          {{- include "ullage.probes" $context | trim | nindent 10 }}
          volumeMounts:
            {{- include "ullage.gateway.mounts" $context | nindent 12 }}
      volumes:
        # Holds the gateway's identity, which must survive a container restart but not the Pod.
        - {name: data, emptyDir: {}}
        - {{ include "ullage.secrets.volume" (list . "cluster" "kek" "root" "metrics") | indent 10 | trim }}
        {{- with include "ullage.gateway.volumes" $context | trim }}{{ . | nindent 8 }}{{ end }}
{{- end }}
