{{/* The DNS name of all nodes. */}}
{{- define "starling.nodes" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Takes the root and a component. */}}
{{- define "starling.labels" -}}
app.kubernetes.io/name: starling
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- define "starling.pod" -}}
automountServiceAccountToken: false
# Their variables could be taken for keys of the configuration.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 7401
  runAsGroup: 7401
  fsGroup: 7401
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "starling.container" -}}
image: {{ .Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "starling.client" -}}
{{ include "starling.container" . }}
env:
  - {name: STARLING_URL, value: "{{ include "starling.nodes" . }}:7401"}
  - {name: STARLING_CA, value: /etc/starling/tls/ca.pem}
  - {name: STARLING_CERT, value: /etc/starling/tls/client.pem}
  - {name: STARLING_KEY, value: /etc/starling/tls/client.key}
volumeMounts:
  - {name: tls, mountPath: /etc/starling/tls, readOnly: true}
{{- end }}
