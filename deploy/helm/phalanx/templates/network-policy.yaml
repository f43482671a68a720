{{- include "phalanx.fillDefaults" . -}}
{{- if .Values.networkPolicy.enabled }}
# Nodes reach each other; clients only the client port. Who reaches the peer port may do anything with the cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "phalanx.fullname" . }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "phalanx.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "phalanx.selector" . | nindent 14 }}
      ports: [{port: peer}]
    - ports: [{port: client}{{ range $name, $port := include "phalanx.gatewayPorts" . | fromJson }}, {port: {{ $name }}}{{ end }}{{ if include "phalanx.exposesConsole" . }}, {port: console}{{ end }}]
      {{- with .Values.networkPolicy.clientLabels }}
      from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {{- toYaml . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "phalanx.jobSelector" $ | nindent 14 }}
        # For `kubectl exec`, whose command goes to the leader.
        - podSelector:
            matchLabels: {{- include "phalanx.selector" $ | nindent 14 }}
        {{- with $.Values.networkPolicy.extraClients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
    {{- if .Values.kafka.external.advertise }}
    - ports: [{port: kafka-external}]
      {{- with .Values.kafka.external.sourceRanges }}
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      {{- end }}
    {{- end }}
    # Probes come from the machine and need no rule.
    - from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ .Values.networkPolicy.metricsNamespace }}}}
      ports: [{port: admin}]
{{- end }}
