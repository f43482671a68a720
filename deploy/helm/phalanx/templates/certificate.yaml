{{- include "phalanx.fillDefaults" . -}}
{{- if .Values.tls.issuer }}
{{- $name := include "phalanx.fullname" . }}
{{- $issuer := dict "name" .Values.tls.issuer "kind" .Values.tls.issuerKind "group" "cert-manager.io" }}
{{- $services := list $name (printf "*.%s-headless" $name) }}
{{- if include "phalanx.exposesConsole" . }}{{ $services = append $services (printf "%s-console" $name) }}{{ end }}
{{- $hosts := list "node.phalanx.internal" "localhost" "127.0.0.1" "::1" $name (printf "%s.%s" $name .Release.Namespace) }}
{{- range $services }}
{{- $host := printf "%s.%s.svc" . $.Release.Namespace }}
{{- $hosts = concat $hosts (list $host (printf "%s.%s" $host $.Values.clusterDomain)) }}
{{- end }}
{{- $broker := regexReplaceAll ":[^:]*$" .Values.kafka.external.advertise "" | trimAll "[]" }}
{{- if and $broker (not (contains "{hostIP}" $broker)) }}
{{- /* Some to spare, so that a new broker need not wait for a new certificate. */}}
{{- range until (max 9 .Values.replicaCount | int) }}
{{- $hosts = append $hosts (replace "{id}" (add1 . | toString) $broker) }}
{{- end }}
{{- end }}
{{- $subjects := dict "dnsNames" list "ipAddresses" list }}
{{- range concat $hosts .Values.tls.extraNames | uniq }}
{{- $key := ternary "ipAddresses" "dnsNames" (regexMatch "^[0-9.]+$|:" .) }}
{{- $_ := set $subjects $key (append (get $subjects $key) .) }}
{{- end }}
# One for all nodes. Clients know them by these names, and nodes each other by the first.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  secretName: {{ include "phalanx.tlsSecret" . }}
  issuerRef: {{ toJson $issuer }}
  {{- toYaml $subjects | nindent 2 }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- if and .Values.tls.clientCertificates (not .Values.jobs.tlsSecret) }}
---
# It lets jobs connect. Their permissions come from the administrator's password.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-jobs
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  secretName: {{ include "phalanx.jobTlsSecret" . }}
  issuerRef: {{ toJson $issuer }}
  commonName: {{ $name }}-jobs
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
{{- end }}
