{{- if .Values.tls.issuer }}
{{- $name := include "phalanx.fullname" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
# One for all nodes. Clients know them by these names, and nodes each other by the first.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  secretName: {{ include "phalanx.tlsSecret" . }}
  issuerRef: {name: {{ .Values.tls.issuer }}, kind: {{ .Values.tls.issuerKind }}, group: cert-manager.io}
  dnsNames:
    - node.phalanx.internal
    - {{ $name }}
    - {{ $service }}
    - {{ printf "*.%s-headless.%s.svc" $name .Release.Namespace | quote }}
    {{- if include "phalanx.exposesConsole" . }}
    - {{ printf "%s-console.%s.svc" $name .Release.Namespace }}
    {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
