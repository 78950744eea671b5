{{- if (.Values.node).enabled }}
apiVersion: v1
kind: Service
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "node" "suffix" "node") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they can become ready.
  publishNotReadyAddresses: true
  ports:
    - {name: metad, port: 9310, targetPort: metad}
    - {name: vendor, port: 9320, targetPort: vendor}
    - {name: probe, port: 9320, protocol: UDP, targetPort: probe}
  selector:
    {{- include "ullage.podsOf" (list . "node") | nindent 4 }}
{{- end }}
