{{- if .Values.gateway.enabled }}
{{- $labels := include "starling.labels" (list . "gateway") }}
{{- $name := print (include "starling.name" .) "-gateway" -}}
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
      {{- include "starling.pod" (list . .Values.gateway) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      containers:
        - name: gateway
          {{- include "starling.client" (list . .Values.gateway) | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{ include "starling.addresses" . }}
              exec starling "$0" --listen="$any:7490" "$@"
            - gateway
            {{- $plain := "--allow-plain-http" }}
            {{- include "starling.encryption" (list . "gateway" $plain) | nindent 12 }}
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
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ empty .Values.gateway.tlsSecret | ternary "HTTP" "HTTPS" }}
            periodSeconds: 2
          # Proxies learn only after a moment that the pod ends, and send it requests until then.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
      volumes: {{- include "starling.secrets" .Values.gateway | nindent 8 }}
{{- end }}
