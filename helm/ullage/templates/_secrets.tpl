{{/* Helpers for naming and mounting Secrets. */}}

{{/* The name of a Secret. Takes (list $ KIND), where KIND is "cluster", "kek", "join" or "root". */}}
{{- define "ullage.secret.name" -}}
{{- $root := index . 0 }}
{{- $kind := index . 1 }}
{{- $fullname := include "ullage.fullname" $root }}
{{- if eq $kind "root" }}
{{- $suffix := empty $root.Values.auth.rootUser | ternary "root" "auth" }}
{{- $root.Values.auth.existingSecret | default (printf "%s-%s" $fullname $suffix) }}
{{- else }}
{{- (get $root.Values.secrets $kind).existingSecret | default (printf "%s-%s" $fullname $kind) }}
{{- end }}
{{- end }}

{{/* A volume with one file per secret. Takes (list $ KIND…). A Pod mounts only the Secrets that it needs, because its node can read
them in full. Ullage requires that only the owner and the Pod's group can read the files. The kind "node" stands for all
secrets, under the names that `ullage node` reads from a directory. */}}
{{- define "ullage.secrets.volume" -}}
{{- $root := first . }}
{{- $kinds := rest . }}
{{- $files := dict "cluster" "cluster" "kek" "kek" "join" "join" "user" "root-access-key" "password" "root-secret-key" }}
{{- if has "node" $kinds }}
{{- $kinds = list "cluster" "kek" "join" "root" "metrics" }}
{{- $files = dict "cluster" "cluster_secret" "kek" "kek" "join" "join_key" "user" "root_access_key" "password" "root_secret_key" }}
{{- end -}}
name: secrets
projected:
  defaultMode: 0440
  sources:
    {{- range $kind := $kinds }}
    {{- if eq $kind "metrics" }}
    {{- with $root.Values.metrics.tokenSecret }}
    - secret: {name: {{ quote . }}, items: [{key: token, path: metrics-token}]}
    {{- end }}
    {{- else }}
    - secret:
        name: {{ include "ullage.secret.name" (list $root $kind) }}
        items:
          {{- if eq $kind "root" }}
          - {key: rootUser, path: {{ $files.user }}}
          - {key: rootPassword, path: {{ $files.password }}}
          {{- else }}
          - {key: {{ (get $root.Values.secrets $kind).key }}, path: {{ get $files $kind }}}
          {{- end }}
    {{- end }}
    {{- end }}
{{- end }}

{{- define "ullage.secrets.mount" -}}
{name: secrets, mountPath: /etc/ullage/secrets, readOnly: true}
{{- end }}

{{- define "ullage.root.keys" -}}
- {name: ULLAGE_ROOT_ACCESS_KEY_FILE, value: /etc/ullage/secrets/root-access-key}
- {name: ULLAGE_ROOT_SECRET_KEY_FILE, value: /etc/ullage/secrets/root-secret-key}
{{- end }}
