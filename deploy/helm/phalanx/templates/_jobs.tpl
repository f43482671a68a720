{{- /* Not the nodes' labels: services and the disruption budget must not count these pods. */ -}}
{{- define "phalanx.jobSelector" -}}
phalanx/job-of: {{ include "phalanx.fullname" . }}
{{- end -}}

{{- /* The secret with the client certificate of jobs; empty if they have none. */ -}}
{{- define "phalanx.jobTlsSecret" -}}
{{- if .Values.jobs.tlsSecret -}}
{{- .Values.jobs.tlsSecret -}}
{{- else if and .Values.tls.issuer .Values.tls.clientCertificates -}}
{{- include "phalanx.fullname" . }}-jobs-tls
{{- end -}}
{{- end -}}

{{- define "phalanx.checkJobLogin" -}}
{{- if and .Values.tls.clientCertificates (not (include "phalanx.jobTlsSecret" .)) -}}
{{- fail "with tls.clientCertificates, declare, backup and restore need jobs.tlsSecret" -}}
{{- else if and (include "phalanx.hasAccessRules" .) (not .Values.access.secret) (not .Values.jobs.tlsSecret) -}}
{{- fail "with access rules, declare, backup and restore need access.secret or jobs.tlsSecret" -}}
{{- end -}}
{{- end -}}

{{- /* The `template` of a job. It takes what phalanx.jobPod does. */ -}}
{{- define "phalanx.jobTemplate" -}}
{{- include "phalanx.checkJobLogin" .root -}}
metadata:
  labels: {{- merge (include "phalanx.jobSelector" .root | fromYaml) .root.Values.jobs.podLabels | toYaml | nindent 4 }}
  annotations: {{ toJson .root.Values.jobs.podAnnotations }}
spec: {{- include "phalanx.jobPod" . | nindent 2 }}
{{- end -}}

{{- /*
A pod that runs commands as the administrator, one after the other and without a shell. It takes `root`,
`steps` (each a list of a name and arguments), and optionally `usesBucket` and `declares`.
*/ -}}
{{- define "phalanx.jobPod" -}}
{{- $values := .root.Values -}}
{{- $secrets := list (include "phalanx.jobTlsSecret" .root) -}}
{{- if .usesBucket }}{{ $secrets = append $secrets $values.backup.caSecret }}{{ end -}}
{{- if .declares -}}
  {{- range $values.declare.access -}}
    {{- with .password_file }}{{ $secrets = append $secrets (base (dir .)) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- $_ := set . "secrets" (compact $secrets | uniq) -}}
{{ include "phalanx.pod" .root }}
restartPolicy: Never
automountServiceAccountToken: false
{{- if and .usesBucket $values.backup.serviceAccount }}
serviceAccountName: {{ $values.backup.serviceAccount }}
{{- end }}
{{- range $key, $steps := dict "initContainers" (initial .steps) "containers" (list (last .steps)) }}
{{ $key }}:{{ if not $steps }} []{{ end }}
  {{- range $steps }}
  - name: {{ first . }}
    args: {{ concat (rest .) (list "--timeout" $values.jobs.timeout) | toJson }}
    {{- include "phalanx.jobContainer" $ | nindent 4 }}
  {{- end }}
{{- end }}
volumes:
  # Jobs do not get the nodes' private key.
  - name: job
    projected:
      defaultMode: 0440
      sources:
        - configMap: {name: {{ include "phalanx.fullname" .root }}{{ if .declares }}-declare{{ end }}}
        {{- with include "phalanx.tlsSecret" .root }}
        - secret: {name: {{ . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with $values.access.secret }}
        - secret: {name: {{ . }}, items: [{key: password, path: password}]}
        {{- end }}
  {{- include "phalanx.secretVolumes" .secrets | indent 2 }}
{{- end -}}

{{- define "phalanx.jobContainer" -}}
{{- $values := .root.Values -}}
{{ include "phalanx.container" .root }}
resources: {{ toJson $values.jobs.resources }}
{{- if and .usesBucket $values.backup.secret }}
envFrom: [{secretRef: {name: {{ $values.backup.secret }}}}]
{{- end }}
env:
  - name: PHALANX_SERVERS
    value: {{ include "phalanx.fullname" .root }}.{{ .root.Release.Namespace }}.svc:{{ $values.service.port }}
  {{- if include "phalanx.tlsSecret" .root }}
  - {name: PHALANX_CA, value: /etc/phalanx-job/ca.crt}
  {{- end }}
  {{- if $values.access.secret }}
  - {name: PHALANX_USER, value: administrator}
  - {name: PHALANX_PASSWORD_FILE, value: /etc/phalanx-job/password}
  {{- end }}
  {{- with include "phalanx.jobTlsSecret" .root }}
  - {name: PHALANX_CERTIFICATE, value: /etc/phalanx-secrets/{{ . }}/tls.crt}
  - {name: PHALANX_KEY, value: /etc/phalanx-secrets/{{ . }}/tls.key}
  {{- end }}
  {{- if and .usesBucket $values.backup.caSecret }}
  - {name: SSL_CERT_FILE, value: /etc/phalanx-secrets/{{ $values.backup.caSecret }}/ca.crt}
  {{- end }}
volumeMounts:
  - {name: job, mountPath: /etc/phalanx-job, readOnly: true}
  {{- include "phalanx.secretMounts" .secrets | indent 2 }}
{{- end -}}
