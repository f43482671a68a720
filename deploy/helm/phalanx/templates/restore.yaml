{{- include "phalanx.fillDefaults" . -}}
{{- with .Values.restore.from }}
{{- $steps := list (list "wait" "cluster" "status" "--wait") (list "restore" "backup" "restore" .) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "phalanx.fullname" $ }}-restore
  labels: {{- include "phalanx.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: post-install
    # Before anything is declared: a restore needs a cluster without queues.
    helm.sh/hook-weight: "-1"
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 86400
  template: {{- include "phalanx.jobTemplate" (dict "root" $ "steps" $steps "usesBucket" true) | nindent 4 }}
{{- end }}
