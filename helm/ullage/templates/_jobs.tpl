{{/* A Pod that runs one `ullage admin` command with the root user's keys. Takes (dict "root" $ "args" LIST), and optionally "env",
"mounts", "volumes", "account", "affinity", "component" and "restartPolicy". */}}
{{- define "ullage.admin.pod" -}}
{{- $root := .root }}
{{- $context := dict "root" $root "component" (.component | default "admin") "settings" $root.Values.jobs -}}
metadata:
  {{- include "ullage.pod.metadata" $context | nindent 2 }}
spec:
  {{- include "ullage.admin.spec" . | nindent 2 }}
{{- end }}

{{- define "ullage.admin.spec" -}}
{{- $root := .root }}
{{- $context := dict "root" $root "component" (.component | default "admin") "settings" $root.Values.jobs }}
{{- $caKey := and ($root.Values.adminTls).certSecret ($root.Values.adminTls).caKey }}
{{- include "ullage.pod.spec" (merge (pick . "account" "affinity") $context) }}
restartPolicy: {{ .restartPolicy | default "Never" }}
containers:
  - {{ include "ullage.container" $context | indent 4 | trim }}
    args: {{ concat (list "admin") .args | toJson }}
    env:
      - {name: ULLAGE_ADMIN_ENDPOINT, value: {{ include "ullage.admin.url" $root | quote }}}
      {{- if $caKey }}
      - {name: ULLAGE_ADMIN_CA, value: /etc/ullage/admin-ca/ca.crt}
      {{- end }}
      - {name: ULLAGE_REGION, value: {{ $root.Values.gateway.region | quote }}}
      {{- include "ullage.root.keys" $root | nindent 6 }}
      {{- with .env }}{{ toYaml . | nindent 6 }}{{ end }}
      {{- with $root.Values.jobs.extraEnv }}{{ toYaml . | nindent 6 }}{{ end }}
    volumeMounts:
      - {{ include "ullage.secrets.mount" $root }}
      {{- if $caKey }}
      - {name: admin-ca, mountPath: /etc/ullage/admin-ca, readOnly: true}
      {{- end }}
      {{- with .mounts }}{{ toYaml . | nindent 6 }}{{ end }}
volumes:
  - {{ include "ullage.secrets.volume" (list $root "root") | indent 4 | trim }}
  {{- if $caKey }}
  - {name: admin-ca, secret: {secretName: {{ quote $root.Values.adminTls.certSecret }}, items: [{key: {{ quote $caKey }}, path: ca.crt}]}}
  {{- end }}
  {{- with .volumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* Annotations of a hook: (list "pre-install,pre-upgrade" WEIGHT). A failed hook is kept for its logs. */}}
{{- define "ullage.hook" -}}
helm.sh/hook: {{ index . 0 }}
helm.sh/hook-weight: {{ index . 1 | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* A hook Job: (dict "root" $ "component" … "suffix" … "hook" (list EVENTS WEIGHT) "spec" TEXT), and optionally "input", the text
that the Job reads from a ConfigMap. Without "hook", it is an ordinary Job, which the next upgrade deletes.

`helm template | kubectl apply` treats hooks as ordinary objects, and a Job's Pod template is immutable. The name therefore ends in a
hash, so that a change creates a new Job. Finished hooks expire, so that they do not pile up and can run again. */}}
{{- define "ullage.job" -}}
{{- $suffix := printf "%s-%s" .suffix (print .spec .input | sha256sum | trunc 8) }}
{{- $hook := dict }}
{{- with .hook }}{{ $hook = include "ullage.hook" . | fromYaml }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "ullage.metadata" (dict "root" .root "component" .component "suffix" $suffix "annotations" $hook) | nindent 2 }}
spec:
  {{- if $hook }}
  ttlSecondsAfterFinished: 600
  {{- end }}
  {{- .spec | trim | nindent 2 }}
{{- end }}
