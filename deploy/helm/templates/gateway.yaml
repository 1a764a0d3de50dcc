{{- if .Values.gateway.enabled }}
{{- $labels := include "starling.labels" (list . "gateway") }}
{{- $name := print .Release.Name "-gateway" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      {{- include "starling.pod" . | nindent 6 }}
      containers:
        - name: gateway
          {{- include "starling.client" . | nindent 10 }}
          command:
            - starling
            - gateway
            - --listen=0.0.0.0:7490
            - --allow-plain-http
            - --token-file=/etc/starling/tls/token
            - --host={{ $name }}
            - --host={{ $name }}.{{ .Release.Namespace }}
            - --host={{ $name }}.{{ .Release.Namespace }}.svc
            - --host={{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
            {{- range .Values.gateway.args }}
            - {{ . | quote }}
            {{- end }}
          ports:
            - {name: http, containerPort: 7490}
          readinessProbe: {httpGet: {path: /livez, port: http}}
      volumes:
        - name: tls
          secret: {secretName: {{ .Values.gateway.secret }}, defaultMode: 288}
{{- end }}
