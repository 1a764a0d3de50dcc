{{- $labels := include "starling.labels" (list . "node") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  # No pod is ready before all have started. Updates still go one at a time.
  podManagementPolicy: Parallel
  # Time for a restarted node to fetch what it missed.
  minReadySeconds: 15
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      {{- include "starling.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      {{- if .Values.separateMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $labels | nindent 18 }}
      {{- end }}
      containers:
        - name: node
          {{- include "starling.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - >-
              export STARLING_NODE_ZONE="${ZONE:-$POD}";
              exec starling server --config /etc/starling/config/starling.toml
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: STARLING_NODE_NAME, value: $(POD)}
            - name: STARLING_LISTEN_ADVERTISE
              value: $(POD).{{ include "starling.nodes" . }}:7401
            - {name: STARLING_TLS_CERT, value: /etc/starling/tls/$(POD).pem}
            - {name: STARLING_TLS_KEY, value: /etc/starling/tls/$(POD).key}
            {{- range $key, $value := .Values.settings }}
            {{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
            {{- fail (print "settings." $key ": write keys such as storage.cache whole, with lists as text") }}
            {{- end }}
            - name: STARLING_{{ $key | replace "." "_" | upper }}
              value: {{ kindIs "float64" $value | ternary (int64 $value) $value | quote }}
            {{- end }}
          ports:
            - {name: quic, containerPort: 7401, protocol: UDP}
            - {name: http, containerPort: 7480}
          # The first start after a crash replays the log of the store.
          startupProbe: {httpGet: {path: /livez, port: http}, periodSeconds: 2, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /livez, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 2}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/starling}
            - {name: config, mountPath: /etc/starling/config, readOnly: true}
            - {name: tls, mountPath: /etc/starling/tls, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}}
        - name: tls
          secret:
            secretName: {{ .Values.tlsSecret | default (print .Release.Name "-tls") }}
            defaultMode: 288 # 0440
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
