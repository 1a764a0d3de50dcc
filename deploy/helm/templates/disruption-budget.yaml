apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "starling.name" . | quote }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "starling.labels" (list . "node") | nindent 6 }}
