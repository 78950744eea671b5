{{/* The volume claims of a StatefulSet. Takes (dict "root" $ "component" … "settings" …). The claims are retained when Pods are
deleted. They carry only the selector labels, because a StatefulSet's claim templates are immutable. */}}
{{- define "ullage.claims" -}}
{{- $claims := dict "data" .settings.persistence }}
{{- range until (int (.settings.disks).count) }}{{ $_ := set $claims (printf "disk-%d" .) $.settings.disks }}{{ end -}}
persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
volumeClaimTemplates:
  {{- range $name, $persistence := $claims }}
  - metadata:
      name: {{ $name }}
      labels:
        {{- include "ullage.selector" $ | nindent 8 }}
      {{- with include "ullage.stringMap" (list $persistence.annotations) }}
      annotations:
        {{- . | nindent 8 }}
      {{- end }}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with include "ullage.storageClass" $persistence }}{{ . | nindent 6 }}{{ end }}
      resources:
        requests:
          storage: {{ $persistence.size }}
  {{- end }}
{{- end }}
