{{- include "phalanx.fillDefaults" . -}}
{{- $external := .Values.kafka.external }}
{{- if $external.advertise }}
{{- $name := include "phalanx.fullname" . }}
{{- $port := splitList ":" $external.advertise | last }}
{{- $isNodePort := eq $external.type "NodePort" }}
{{- if not (dig "gateway" "kafka" "listen" "" .Values.config) }}
{{- fail "kafka.external needs config.gateway.kafka.listen" }}
{{- else if not (contains "{id}" (ternary $port $external.advertise $isNodePort)) }}
{{- fail "each broker needs its own address: put {id} into kafka.external.advertise, with NodePort into its port" }}
{{- end }}
{{- /* Nodes that are scaled away serve until they have drained. The next upgrade deletes their services. */}}
{{- range until (max .Values.replicaCount (include "phalanx.nodesBefore" .) | int) }}
{{- $id := add1 . | toString }}
{{- $ownPort := replace "{id}" $id $port }}
{{- if gt (int $ownPort) 65535 }}
{{- fail (printf "kafka.external.advertise gives node %s the port %s" $id $ownPort) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-kafka-{{ $id }}
  labels: {{- include "phalanx.labels" $ | nindent 4 }}
  {{- with $external.annotations }}
  annotations: {{ toJson . | replace "{id}" $id }}
  {{- end }}
spec:
  type: {{ $external.type }}
  # Clients are sent to a broker whether its pod is ready or not.
  publishNotReadyAddresses: true
  {{- if and $external.sourceRanges (ne $external.type "ClusterIP") }}
  # The network policy must see the client's address.
  externalTrafficPolicy: Local
  {{- if not $isNodePort }}
  loadBalancerSourceRanges: {{ toJson $external.sourceRanges }}
  {{- end }}
  {{- end }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: kafka
      port: {{ $ownPort }}
      targetPort: kafka-external
      {{- if $isNodePort }}
      nodePort: {{ $ownPort }}
      {{- end }}
{{- end }}
{{- end }}
