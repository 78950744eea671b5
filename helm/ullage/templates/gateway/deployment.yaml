{{- $settings := .Values.gateway }}
{{- $adminCert := (.Values.adminTls).certSecret }}
{{- $context := dict "root" . "component" "gateway" "settings" $settings "https" (not (empty $adminCert)) }}
{{- /* A terminating Pod accepts new connections for this many seconds, so that all proxies have time to remove it. */}}
{{- $delay := 10 }}
{{- $config := deepCopy ($settings.config | default dict) }}
{{- $clusterIssuer := ($settings.clusterIssuer).enabled }}
{{- if $clusterIssuer }}
{{- $url := $settings.clusterIssuer.url | default (printf "https://kubernetes.default.svc.%s" .Values.clusterDomain) }}
{{- $_ := list $url $config.oidc_issuers | compact | join "," | set $config "oidc_issuers" }}
{{- $config = merge $config (dict "oidc_ca_file" "/etc/ullage/issuer/ca.crt" "oidc_token_file" "/etc/ullage/issuer/token") }}
{{- end }}
{{- $clientSecret := (.Values.console).oidcClientSecret }}
{{- if $clientSecret }}
{{- $_ := set $config "console_oidc_client_secret_file" "/etc/ullage/console/client-secret" }}
{{- end }}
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
      {{- $annotations := include "ullage.pod.scrapeAnnotations" (merge (dict "port" 9001) $context) | fromYaml }}
      {{- with .Values.auth.rootUser }}
      {{- /* Restart the Pods when the keys change. Use a slow derivation, because a plain hash would help to guess a short password. */}}
      {{- $_ := derivePassword 1 "maximum" $.Values.auth.rootPassword . $.Release.Name | sha256sum | trunc 16 | set $annotations "ullage/root-keys" }}
      {{- end }}
      {{- include "ullage.pod.metadata" (merge (dict "annotations" $annotations) $context) | nindent 6 }}
    spec:
      {{- include "ullage.pod.spread" $context | nindent 6 }}
      terminationGracePeriodSeconds: {{ $settings.terminationGracePeriodSeconds | default (add $delay $settings.drainSeconds 15) }}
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
            - {name: ULLAGE_REGION, value: {{ $settings.region | quote }}}
            {{- with $settings.domain }}
            - {name: ULLAGE_DOMAIN, value: {{ . | quote }}}
            {{- end }}
            {{- with $settings.websiteDomain }}
            - {name: ULLAGE_WEBSITE_DOMAIN, value: {{ . | quote }}}
            {{- end }}
            {{- with $settings.trustedProxies }}
            - {name: ULLAGE_TRUSTED_PROXIES, value: {{ join "," . | quote }}}
            {{- end }}
            {{- if .Values.tls.enabled }}
            - {name: ULLAGE_TLS_CERT_FILE, value: /etc/ullage/tls/tls.crt}
            - {name: ULLAGE_TLS_KEY_FILE, value: /etc/ullage/tls/tls.key}
            {{- end }}
            {{- if $adminCert }}
            - {name: ULLAGE_ADMIN_TLS_CERT_FILE, value: /etc/ullage/admin-tls/tls.crt}
            - {name: ULLAGE_ADMIN_TLS_KEY_FILE, value: /etc/ullage/admin-tls/tls.key}
            {{- end }}
            # A port without a certificate uses plain HTTP.
            - {name: ULLAGE_INSECURE, value: "true"}
            - {name: ULLAGE_SHUTDOWN_DELAY_S, value: {{ $delay | quote }}}
            - {name: ULLAGE_SHUTDOWN_GRACE_S, value: {{ include "ullage.string" $settings.drainSeconds | quote }}}
            {{- if .Values.metrics.buckets }}
            - {name: ULLAGE_METRICS_BUCKETS, value: "true"}
            {{- end }}
            {{- if .Values.metrics.tokenSecret }}
            - {name: ULLAGE_METRICS_TOKEN_FILE, value: /etc/ullage/secrets/metrics-token}
            {{- end }}
            {{- with include "ullage.env" (dict "config" $config "extraEnv" $settings.extraEnv) }}{{ . | nindent 12 }}{{ end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9001}
            {{- if $published }}
            - {name: vendors, containerPort: 9330}
            {{- end }}
          {{- include "ullage.probes" $context | trim | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ullage}
            - {{ include "ullage.secrets.mount" . }}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/ullage/tls, readOnly: true}
            {{- end }}
            {{- if $clusterIssuer }}
            - {name: cluster-issuer, mountPath: /etc/ullage/issuer, readOnly: true}
            {{- end }}
            {{- if $clientSecret }}
            - {name: console-oidc, mountPath: /etc/ullage/console, readOnly: true}
            {{- end }}
            {{- if $adminCert }}
            - {name: admin-tls, mountPath: /etc/ullage/admin-tls, readOnly: true}
            {{- end }}
            {{- with $settings.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        # Holds the gateway's identity, which must survive a container restart but not the Pod.
        - {name: data, emptyDir: {}}
        - {{ include "ullage.secrets.volume" (list . "cluster" "kek" "root" "metrics") | indent 10 | trim }}
        {{- if .Values.tls.enabled }}
        - {name: tls, secret: {secretName: {{ .Values.tls.certSecret }}, defaultMode: 0440}}
        {{- end }}
        {{- if $clusterIssuer }}
        - name: cluster-issuer
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- if $clientSecret }}
        - {name: console-oidc, secret: {secretName: {{ $clientSecret | quote }}, defaultMode: 0440}}
        {{- end }}
        {{- if $adminCert }}
        - {name: admin-tls, secret: {secretName: {{ quote $adminCert }}, defaultMode: 0440}}
        {{- end }}
        {{- with $settings.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
