{{- if .Values.gateway.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-gateway
spec:
  selector: {{- include "starling.labels" (list . "gateway") | nindent 4 }}
  ports:
    - {name: {{ empty .Values.gateway.tlsSecret | ternary "http" "https" }}, port: 7490}
{{- end }}
