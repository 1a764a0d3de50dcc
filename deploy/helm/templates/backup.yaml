{{- if .Values.backup.enabled -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The name of a CronJob has at most 52 characters.
  name: {{ include "starling.name" . | trunc 45 }}-backup
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {{- include "starling.labels" (list . "backup") | nindent 12 }}
        spec:
          {{- include "starling.pod" (list . .Values.backup) | nindent 10 }}
          {{- with .Values.backup.serviceAccountName }}
          serviceAccountName: {{ . | quote }}
          {{- end }}
          restartPolicy: OnFailure
          containers:
            - name: backup
              {{- include "starling.client" (list . .Values.backup) | nindent 14 }}
              command:
                - sh
                - -c
                {{- $flag := empty .Values.backup.credentialsSecret | ternary " --instance-credentials" "" }}
                - starling backup create "$0" --keep-journal "$2"{{ $flag }} && starling backup prune "$0" --keep-daily "$1"{{ $flag }}
                - {{ .Values.backup.repository | quote }}
                - {{ .Values.backup.keepDaily | quote }}
                - {{ .Values.backup.keepJournal | default "25h" | quote }}
              {{- with .Values.backup.credentialsSecret }}
              envFrom:
                - secretRef: {name: {{ . | quote }}}
              {{- end }}
          volumes:
            - name: tls
              secret: {secretName: {{ .Values.backup.secret | quote }}, defaultMode: 288}
{{- end }}
