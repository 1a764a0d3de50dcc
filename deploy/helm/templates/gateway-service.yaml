{{- if .Values.gateway.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-gateway
spec:
  # Each gateway knows only its own sessions of the dashboard.
  sessionAffinity: ClientIP
  selector: {{- include "starling.labels" (list . "gateway") | nindent 4 }}
  ports:
    - {name: http, port: 7490}
{{- end }}
