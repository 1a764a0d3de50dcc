{{/*
The name of the nodes' objects. Helm allows release names that a Service or a StatefulSet cannot
have: with dots, with a digit first, or with 53 characters.
*/}}
{{- define "starling.name" -}}
{{- $name := .Release.Name | replace "." "-" -}}
{{- regexMatch "^[a-z]" $name | ternary $name (print "kv-" $name) | trunc 52 | trimAll "-" -}}
{{- end }}

{{/* The DNS name of all nodes. */}}
{{- define "starling.nodes" -}}
{{ include "starling.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Takes the root and a component. */}}
{{- define "starling.labels" -}}
app.kubernetes.io/name: starling
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Takes the root and the values of a component. */}}
{{- define "starling.pod" -}}
{{- $all := (index . 0).Values -}}
{{- $own := index . 1 -}}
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
{{- with $all.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $own.tolerations | default $all.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $own.nodeSelector | default $all.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Takes the root and the values of a component. */}}
{{- define "starling.container" -}}
image: {{ (index . 0).Values.image | quote }}
{{- with (index . 1).resources }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Takes the root and the values of a component. */}}
{{- define "starling.client" -}}
{{ include "starling.container" . }}
env:
  - name: POD_IP
    valueFrom: {fieldRef: {fieldPath: status.podIP}}
  - {name: STARLING_URL, value: "{{ include "starling.nodes" (index . 0) }}:7401"}
  - {name: STARLING_CA, value: /etc/starling/tls/ca.pem}
  - {name: STARLING_CERT, value: /etc/starling/tls/client.pem}
  - {name: STARLING_KEY, value: /etc/starling/tls/client.key}
volumeMounts:
  - {name: tls, mountPath: /etc/starling/tls, readOnly: true}
  {{- if (index . 1).tlsSecret }}
  - {name: serving, mountPath: /etc/starling/serving, readOnly: true}
  {{- end }}
{{- end }}

{{/*
The arguments by which the gateway or the front serves TLS or plain text. Takes the root, the name
of the component, and its flag for plain text.
*/}}
{{- define "starling.encryption" -}}
{{- $name := index . 1 -}}
{{- $own := index (index . 0).Values $name -}}
{{- if $own.tlsSecret -}}
- --tls-cert=/etc/starling/serving/tls.crt
- --tls-key=/etc/starling/serving/tls.key
{{- else if eq (toString $own.allowPlainText) "true" -}}
- {{ index . 2 }}
{{- else -}}
{{- $tls := print "set " $name ".tlsSecret to a secret with tls.crt and tls.key" -}}
{{- $how := print $tls ", or " $name ".allowPlainText=true" -}}
{{- fail (print "without TLS, passwords and data can be overheard; nothing was changed: " $how) -}}
{{- end -}}
{{- end }}

{{/* The volumes of the gateway or the front. Takes its values. */}}
{{- define "starling.secrets" -}}
- name: tls
  secret: {secretName: {{ .secret | quote }}, defaultMode: 288}
{{- with .tlsSecret }}
- name: serving
  secret: {secretName: {{ . | quote }}, defaultMode: 288}
{{- end }}
{{- end }}

{{/* Shell code that sets `own` to the pod's address, and `any` to all addresses of its family. */}}
{{- define "starling.addresses" -}}
case $POD_IP in *:*) own="[$POD_IP]" any="[::]" ;; *) own=$POD_IP any=0.0.0.0 ;; esac
{{- end }}
