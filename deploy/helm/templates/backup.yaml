{{- if .Values.backup.enabled -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {{- include "starling.labels" (list . "backup") | nindent 12 }}
        spec:
          {{- include "starling.pod" . | nindent 10 }}
          restartPolicy: OnFailure
          containers:
            - name: backup
              {{- include "starling.client" . | nindent 14 }}
              command:
                - sh
                - -c
                - starling backup create "$0" --keep-journal "$2" && starling backup prune "$0" --keep-daily "$1"
                - {{ .Values.backup.repository | quote }}
                - {{ .Values.backup.keepDaily | quote }}
                - {{ .Values.backup.keepJournal | default "25h" | quote }}
              envFrom:
                - secretRef: {name: {{ .Values.backup.credentialsSecret }}}
          volumes:
            - name: tls
              secret: {secretName: {{ .Values.backup.secret }}, defaultMode: 288}
{{- end }}
