{{- if .Values.redis.enabled }}
{{- $labels := include "starling.labels" (list . "redis") }}
{{- $name := print (include "starling.name" .) "-redis" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
spec:
  replicas: {{ .Values.redis.replicas }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      {{- include "starling.pod" (list . .Values.redis) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      containers:
        - name: redis
          {{- include "starling.client" (list . .Values.redis) | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{ include "starling.addresses" . }}
              exec starling "$0" --listen="$any:6379" --http="$any:7491" "$@"
            - redis
            {{- include "starling.encryption" (list . "redis" "--allow-plain") | nindent 12 }}
            - --token-file=/etc/starling/tls/token
            {{- range .Values.redis.args }}
            - {{ . | quote }}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: http, containerPort: 7491}
          readinessProbe: {httpGet: {path: "/readyz?quorum", port: http}, periodSeconds: 2}
          # Proxies learn only after a moment that the pod ends, and send it connections until then.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
      volumes: {{- include "starling.secrets" .Values.redis | nindent 8 }}
{{- end }}
