{{- include "phalanx.fillDefaults" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "phalanx.fullname" . }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
  annotations:
    phalanx/nodes: {{ include "phalanx.nodes" . | quote }}
    phalanx/cluster-scoped: {{ include "phalanx.isClusterScoped" . | default "false" | quote }}
data:
  phalanx.toml: |
    {{- include "phalanx.config" . | nindent 4 }}
    {{- include "phalanx.founders" . | nindent 4 }}
