{{- if .Values.redis.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-redis
spec:
  selector: {{- include "starling.labels" (list . "redis") | nindent 4 }}
  ports:
    - {name: redis, port: 6379}
{{- end }}
