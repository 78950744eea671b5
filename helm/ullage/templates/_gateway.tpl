{{/* The parts of a Pod that runs a gateway, alone or in a node. Each takes (dict "root" $ "component" … "settings" … "https" …), where
"settings" are the values of the Pod. */}}

{{/* A terminating Pod accepts new connections for this many seconds, so that all proxies have time to remove it. */}}
{{- define "ullage.gateway.shutdownDelay" }}10{{ end }}

{{- define "ullage.gateway.metadata" -}}
{{- $values := .root.Values }}
{{- $annotations := include "ullage.pod.scrapeAnnotations" (merge (dict "port" 9001) .) | fromYaml }}
{{- with $values.auth.rootUser }}
{{- /* Restart the Pods when the keys change. Use a slow derivation, because a plain hash would help to guess a short password. */}}
{{- $_ := derivePassword 1 "maximum" $values.auth.rootPassword . $.root.Release.Name | sha256sum | trunc 16 | set $annotations "ullage/root-keys" }}
{{- end }}
{{- include "ullage.pod.metadata" (merge (dict "annotations" $annotations) .) }}
{{- end }}

{{- define "ullage.gateway.env" -}}
{{- $values := .root.Values }}
{{- $config := deepCopy (.settings.config | default dict) }}
{{- if ($values.gateway.clusterIssuer).enabled }}
{{- $url := $values.gateway.clusterIssuer.url | default (printf "https://kubernetes.default.svc.%s" $values.clusterDomain) }}
{{- $_ := list $url $config.oidc_issuers | compact | join "," | set $config "oidc_issuers" }}
{{- $config = merge $config (dict "oidc_ca_file" "/etc/ullage/issuer/ca.crt" "oidc_token_file" "/etc/ullage/issuer/token") }}
{{- end }}
{{- if ($values.console).oidcClientSecret }}
{{- $_ := set $config "console_oidc_client_secret_file" "/etc/ullage/console/client-secret" }}
{{- end }}
- {name: ULLAGE_REGION, value: {{ $values.gateway.region | quote }}}
{{- with $values.gateway.domain }}
- {name: ULLAGE_DOMAIN, value: {{ . | quote }}}
{{- end }}
{{- with $values.gateway.websiteDomain }}
- {name: ULLAGE_WEBSITE_DOMAIN, value: {{ . | quote }}}
{{- end }}
{{- with $values.gateway.trustedProxies }}
- {name: ULLAGE_TRUSTED_PROXIES, value: {{ join "," . | quote }}}
{{- end }}
{{- if $values.tls.enabled }}
- {name: ULLAGE_TLS_CERT_FILE, value: /etc/ullage/tls/tls.crt}
- {name: ULLAGE_TLS_KEY_FILE, value: /etc/ullage/tls/tls.key}
{{- end }}
{{- if ($values.adminTls).certSecret }}
- {name: ULLAGE_ADMIN_TLS_CERT_FILE, value: /etc/ullage/admin-tls/tls.crt}
- {name: ULLAGE_ADMIN_TLS_KEY_FILE, value: /etc/ullage/admin-tls/tls.key}
{{- end }}
# A port without a certificate uses plain HTTP.
- {name: ULLAGE_INSECURE, value: "true"}
- {name: ULLAGE_SHUTDOWN_DELAY_S, value: {{ include "ullage.gateway.shutdownDelay" . | quote }}}
- {name: ULLAGE_SHUTDOWN_GRACE_S, value: {{ include "ullage.string" $values.gateway.drainSeconds | quote }}}
{{- if $values.metrics.buckets }}
- {name: ULLAGE_METRICS_BUCKETS, value: "true"}
{{- end }}
{{- if $values.metrics.tokenSecret }}
- {name: ULLAGE_METRICS_TOKEN_FILE, value: /etc/ullage/secrets/metrics-token}
{{- end }}
{{- with include "ullage.env" (dict "config" $config "extraEnv" .settings.extraEnv) }}{{ . | nindent 0 }}{{ end }}
{{- end }}

{{- define "ullage.gateway.mounts" -}}
- {name: data, mountPath: /var/lib/ullage}
- {{ include "ullage.secrets.mount" . }}
{{- $values := .root.Values }}
{{- if $values.tls.enabled }}
- {name: tls, mountPath: /etc/ullage/tls, readOnly: true}
{{- end }}
{{- if ($values.gateway.clusterIssuer).enabled }}
- {name: cluster-issuer, mountPath: /etc/ullage/issuer, readOnly: true}
{{- end }}
{{- if ($values.console).oidcClientSecret }}
- {name: console-oidc, mountPath: /etc/ullage/console, readOnly: true}
{{- end }}
{{- if ($values.adminTls).certSecret }}
- {name: admin-tls, mountPath: /etc/ullage/admin-tls, readOnly: true}
{{- end }}
{{- with .settings.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{/* All volumes except "data" and "secrets". */}}
{{- define "ullage.gateway.volumes" -}}
{{- $values := .root.Values }}
{{- if $values.tls.enabled }}
- {name: tls, secret: {secretName: {{ $values.tls.certSecret }}, defaultMode: 0440}}
{{- end }}
{{- if ($values.gateway.clusterIssuer).enabled }}
- name: cluster-issuer
  projected:
    defaultMode: 0440
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- if ($values.console).oidcClientSecret }}
- {name: console-oidc, secret: {secretName: {{ ($values.console).oidcClientSecret | quote }}, defaultMode: 0440}}
{{- end }}
{{- if ($values.adminTls).certSecret }}
- {name: admin-tls, secret: {secretName: {{ quote ($values.adminTls).certSecret }}, defaultMode: 0440}}
{{- end }}
{{- with .settings.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
