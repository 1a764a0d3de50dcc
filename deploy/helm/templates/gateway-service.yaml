{{- if .Values.gateway.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-gateway
spec:
  selector: {{- include "starling.labels" (list . "gateway") | nindent 4 }}
  ports:
    - {name: http, port: 7490}
{{- end }}
