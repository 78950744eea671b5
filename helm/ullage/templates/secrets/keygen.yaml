{{- /* A Job generates the missing Secrets and leaves existing ones unchanged. It can only create Secrets, not read them. Secrets that
are created this way stay the same across upgrades, with any tool that applies the chart, and survive an uninstall. */}}
{{- $fullname := include "ullage.fullname" . }}
{{- $args := list "keygen" "--kubernetes" "--namespace" .Release.Namespace }}
{{- range $kind, $flag := dict "cluster" "--cluster-secret" "kek" "--kek" "join" "--join-key" }}
{{- $secret := get $.Values.secrets $kind }}
{{- if not $secret.existingSecret }}
{{- $args = concat $args (list $flag (printf "%s/%s" (include "ullage.secret.name" (list $ $kind)) $secret.key)) }}
{{- end }}
{{- end }}
{{- if not (or .Values.auth.existingSecret .Values.auth.rootUser) }}
{{- $args = concat $args (list "--root-keys" (include "ullage.secret.name" (list . "root"))) }}
{{- end }}
{{- if and .Values.secrets.create (gt (len $args) 4) }}
{{- range $name, $value := include "ullage.selector" (dict "root" .) | fromYaml }}
{{- $args = concat $args (list "--label" (printf "%s=%s" $name $value)) }}
{{- end }}
{{- $context := dict "root" . "component" "keygen" "settings" .Values.jobs "suffix" "keygen" }}
{{- $hooked := merge (dict "annotations" (include "ullage.hook" (list "pre-install,pre-upgrade" "-10") | fromYaml)) $context }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "ullage.metadata" $hooked | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "ullage.metadata" $hooked | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "ullage.metadata" $hooked | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $fullname }}-keygen}
subjects:
  - {kind: ServiceAccount, name: {{ $fullname }}-keygen, namespace: {{ .Release.Namespace }}}
---
{{ include "ullage.job" (merge (dict "hook" (list "pre-install,pre-upgrade" "-5") "spec" (include "ullage.keygen.spec" (merge (dict "args" $args) $context))) $context) }}
{{- end }}

{{- define "ullage.keygen.spec" -}}
{{- $fullname := include "ullage.fullname" .root -}}
backoffLimit: 6
# Exit code 2 reports a problem that a retry cannot fix, such as a deleted key-encryption key.
podFailurePolicy:
  rules:
    - {action: FailJob, onExitCodes: {operator: In, values: [2]}}
template:
  metadata:
    {{- include "ullage.pod.metadata" . | nindent 4 }}
  spec:
    {{- include "ullage.pod.spec" (merge (dict "token" true "account" (printf "%s-keygen" $fullname)) .) | nindent 4 }}
    restartPolicy: Never
    containers:
      - {{ include "ullage.container" . | indent 8 | trim }}
        args: {{ toJson .args }}
        env:
          - {name: ULLAGE_KEYGEN_MARKER, value: {{ $fullname }}-keys-created}
{{- end }}
