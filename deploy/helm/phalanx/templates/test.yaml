{{- include "phalanx.fillDefaults" . -}}
{{- $queue := list "probe" "--namespace" "helm-test" }}
{{- $steps := list
  (concat (list "create" "queue" "create") $queue)
  (concat (list "send" "send") $queue (list "hello"))
  (concat (list "receive" "receive") $queue (list "--wait" "10s" "--count" "100"))
  (concat (list "consumed" "check" "queue") $queue (list "--ready-critical" "0"))
  (concat (list "delete" "queue" "delete") $queue (list "--yes"))
  (list "check" "check") }}
# `helm test`: a message goes through the service and a queue, and all nodes and replicas are healthy.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "phalanx.fullname" . }}-test
  labels: {{- merge (include "phalanx.jobSelector" . | fromYaml) .Values.jobs.podLabels | toYaml | nindent 4 }}
  annotations: {{- merge (dict "helm.sh/hook" "test") .Values.jobs.podAnnotations | toYaml | nindent 4 }}
spec: {{- include "phalanx.jobPod" (dict "root" . "steps" $steps) | nindent 2 }}
