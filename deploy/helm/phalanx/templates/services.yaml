{{- include "phalanx.fillDefaults" . -}}
{{- $name := include "phalanx.fullname" . -}}
# Gives every pod a name. Also to those that are not ready: at a first start the nodes have to find each other before any is.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "phalanx.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7420, targetPort: client}
    - {name: peer, port: 7520, targetPort: peer}
    - {name: admin, port: 7620, targetPort: admin}
---
# Where clients begin: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- range $key, $value := pick .Values.service "externalTrafficPolicy" "loadBalancerSourceRanges" }}
  {{- with $value }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector: {{- include "phalanx.selector" . | nindent 4 }}
  ports:
    - {name: client, port: {{ .Values.service.port }}, targetPort: client, appProtocol: {{ ternary "https" "kubernetes.io/h2c" (ne (include "phalanx.tlsSecret" .) "") }}}
    {{- range $name, $port := include "phalanx.gatewayPorts" . | fromJson }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
    {{- $bus := dig "gateway" "servicebus" "listen" "" .Values.config }}
    {{- $taken := append (include "phalanx.gatewayPorts" . | fromJson | values) (toString .Values.service.port) }}
    {{- if and $bus (include "phalanx.tlsSecret" .) (not (has "443" $taken)) }}
    # Azure's SDKs look here for administration and WebSocket.
    - {name: servicebus-https, port: 443, targetPort: {{ regexFind "[0-9]+$" $bus }}}
    {{- end }}
{{- if include "phalanx.exposesConsole" . }}
---
# A sign-in is known to one node only, so a browser must stay with it. Affinity holds for all ports of a service: hence one of its own.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-console
  labels: {{- include "phalanx.labels" . | nindent 4 }}
  {{- with .Values.console.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.console.service.type }}
  selector: {{- include "phalanx.selector" . | nindent 4 }}
  sessionAffinity: ClientIP
  # As long as a sign-in lasts.
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 43200}}
  ports:
    - {name: console, port: 7720, targetPort: console, appProtocol: https}
{{- end }}
