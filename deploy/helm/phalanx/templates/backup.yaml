{{- include "phalanx.fillDefaults" . -}}
{{- with .Values.backup }}
{{- if .to }}
{{- $step := list "backup" "backup" "create" (printf "%s/" (trimSuffix "/" .to)) }}
{{- if .keep }}{{ $step = concat $step (list "--keep" (int .keep | toString)) }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # Kubernetes allows 52 characters.
  name: {{ include "phalanx.fullname" $ | trunc 45 }}-backup
  labels: {{- include "phalanx.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote .schedule }}
  timeZone: {{ quote .timeZone }}
  suspend: {{ not $.Values.replicaCount }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: {{ int .deadlineSeconds }}
      template:
        {{- include "phalanx.jobTemplate" (dict "root" $ "steps" (list $step) "usesBucket" true) | nindent 8 }}
{{- end }}
{{- end }}
