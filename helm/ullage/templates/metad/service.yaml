{{- if not (.Values.node).enabled }}
apiVersion: v1
kind: Service
metadata:
  {{- include "ullage.metadata" (dict "root" . "component" "metad" "suffix" "metad") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they can become ready.
  publishNotReadyAddresses: true
  ports:
    - {name: metad, port: 9310, targetPort: metad}
    - {name: admin, port: 9311, targetPort: admin}
  selector:
    {{- include "ullage.selector" (dict "root" . "component" "metad") | nindent 4 }}
{{- end }}
