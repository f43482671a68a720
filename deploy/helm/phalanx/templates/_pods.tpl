{{- /* What the pods of nodes and of jobs have in common. */ -}}
{{- define "phalanx.pod" -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" -}}
{{- $_ := set $security "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $isOpenShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- if not (ternary $isOpenShift .Values.arbitraryUser (eq (toString .Values.arbitraryUser) "auto")) -}}
{{- $_ := merge $security (dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001) -}}
{{- end -}}
# Variables that Kubernetes makes of service names begin with PHALANX_, too, and a node refuses unknown ones.
enableServiceLinks: false
securityContext: {{- mergeOverwrite $security .Values.podSecurityContext | toYaml | nindent 2 }}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with $value }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "phalanx.container" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true -}}
{{- $_ := set $security "capabilities" (dict "drop" (list "ALL")) -}}
{{- with .Values.image -}}
image: "{{ .repository }}{{ with .digest }}@{{ . }}{{ else }}:{{ default $.Chart.AppVersion .tag }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{- mergeOverwrite $security .Values.containerSecurityContext | toYaml | nindent 2 }}
{{- end -}}

{{- /* The secrets that a node has below /etc/phalanx-secrets, as JSON. */ -}}
{{- define "phalanx.secretFiles" -}}
{{- prepend .Values.secretFiles .Values.access.secret | compact | uniq | toJson -}}
{{- end -}}

{{- /* These two take a list of secrets. Their names may be too long for volumes. */ -}}
{{- define "phalanx.secretMounts" -}}
{{- range $index, $secret := . }}
- {name: secret-{{ $index }}, mountPath: /etc/phalanx-secrets/{{ $secret }}, readOnly: true}
{{- end }}
{{- end -}}

{{- define "phalanx.secretVolumes" -}}
{{- range $index, $secret := . }}
- name: secret-{{ $index }}
  secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
{{- end }}
{{- end -}}
