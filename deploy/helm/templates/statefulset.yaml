{{- $labels := include "starling.labels" (list . "node") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "starling.name" . | quote }}
spec:
  serviceName: {{ include "starling.name" . | quote }}
  replicas: {{ .Values.replicas }}
  # No pod is ready before all have started. Updates still go one at a time.
  podManagementPolicy: Parallel
  # A restarted node that fails at once stops the update.
  minReadySeconds: 15
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      {{- include "starling.pod" (list . .Values) | nindent 6 }}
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
          {{- include "starling.container" (list . .Values) | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{ include "starling.addresses" . }}
              : "${STARLING_LISTEN_QUIC:=$any:7401}" "${STARLING_LISTEN_HTTP:=$any:7480}"
              # The address comes first, because DNS keeps that of the previous pod for a while.
              : "${STARLING_LISTEN_ADVERTISE:=$own:7401,$POD.{{ include "starling.nodes" . }}:7401}"
              # A label may have capitals, and a zone may not.
              STARLING_NODE_ZONE=`echo "${ZONE:-$POD}" | tr A-Z a-z`
              export STARLING_LISTEN_QUIC STARLING_LISTEN_HTTP STARLING_LISTEN_ADVERTISE STARLING_NODE_ZONE
              exec starling server --config /etc/starling/config/starling.toml
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: STARLING_NODE_NAME, value: $(POD)}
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
          volumeMounts:
            - {name: data, mountPath: /var/lib/starling}
            - {name: config, mountPath: /etc/starling/config, readOnly: true}
            - {name: tls, mountPath: /etc/starling/tls, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ include "starling.name" . | quote }}}
        - name: tls
          secret:
            secretName: {{ .Values.tlsSecret | default (print .Release.Name "-tls") | quote }}
            defaultMode: 288 # 0440
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
