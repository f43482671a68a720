{{- include "phalanx.fillDefaults" . -}}
{{- $name := printf "%s-declare" (include "phalanx.fullname" .) }}
{{- $declare := .Values.declare }}
{{- $prune := list "--prune" "--yes" }}
{{- $steps := list }}
{{- /* Access comes first, because a new queue may need a higher quota. */}}
{{- if $declare.access }}
{{- $step := list "access" "access" "apply" "--file" "/etc/phalanx-job/access.json" }}
{{- $steps = append $steps (concat $step (ternary $prune list $declare.pruneAccess)) }}
{{- end }}
{{- if $declare.resources }}
{{- $step := list "resources" "apply" "--file" "/etc/phalanx-job/resources.json" }}
{{- $steps = append $steps (concat $step (ternary $prune list $declare.pruneResources)) }}
{{- end }}
{{- if and $steps .Values.replicaCount }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
data:
  access.json: |
    {{- toPrettyJson $declare.access | nindent 4 }}
  resources.json: |
    {{- toPrettyJson $declare.resources | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
  annotations:
    # A rollback must not delete the queues that were declared since.
    helm.sh/hook: post-install,post-upgrade{{ if not $declare.pruneResources }},post-rollback{{ end }}
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template: {{- include "phalanx.jobTemplate" (dict "root" . "steps" $steps "declares" true) | nindent 4 }}
{{- end }}
