{{- include "phalanx.fillDefaults" . -}}
{{- $hasOperator := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1" }}
{{- with .Values.metrics.serviceMonitor }}
{{- if ternary $hasOperator .enabled (eq (toString .enabled) "auto") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "phalanx.fullname" $ }}
  labels:
    {{- include "phalanx.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "phalanx.selector" $ | nindent 6 }}
  endpoints:
    # Only the headless service has this port: every node once.
    - port: admin
      path: /metrics
      interval: {{ .interval }}
      # One job is one cluster, for the alerts and the dashboard. By itself it would be the name of the
      # service, which clusters in several namespaces may share, and which need not hold "phalanx".
      relabelings:
        - targetLabel: job
          replacement: phalanx/{{ $.Release.Namespace }}/{{ include "phalanx.fullname" $ }}
      {{- with include "phalanx.tlsSecret" $ }}
      scheme: https
      tlsConfig:
        serverName: node.phalanx.internal
        ca: {secret: {name: {{ . }}, key: ca.crt}}
      {{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if ternary $hasOperator .enabled (eq (toString .enabled) "auto") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "phalanx.fullname" $ }}
  labels:
    {{- include "phalanx.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $.Files.Get "files/phalanx.rules.yml" | nindent 2 }}
{{- end }}
{{- end }}
