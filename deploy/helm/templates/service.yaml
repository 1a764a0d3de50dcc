apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . | quote }}
  labels: {{- include "starling.labels" (list . "node") | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "starling.labels" (list . "node") | nindent 4 }}
  ports:
    - {name: quic, port: 7401, protocol: UDP}
    - {name: http, port: 7480}
