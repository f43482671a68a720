{{- include "phalanx.fillDefaults" . -}}
{{- $name := include "phalanx.fullname" . -}}
{{- $certificates := include "phalanx.tlsSecret" . -}}
{{- $scheme := ternary "HTTPS" "HTTP" (ne $certificates "") -}}
{{- $secrets := include "phalanx.secretFiles" . | fromJsonArray -}}
{{- $host := printf "%s-$(PHALANX_NODE_ID).%s-headless.%s.svc" $name $name .Release.Namespace -}}
{{- include "phalanx.checkValues" . -}}
{{- include "phalanx.checkSize" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
  annotations:
    phalanx/nodes: {{ include "phalanx.nodes" . | quote }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicaCount }}
  # Nodes are numbered from 1, and so are pods.
  ordinals: {start: 1}
  # At a first start, and after a loss of power, they need each other to become ready.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "phalanx.selector" . | nindent 6 }}
  # Nothing in it depends on replicaCount, so scaling restarts no pod.
  template:
    metadata:
      labels:
        {{- include "phalanx.selector" . | nindent 8 }}
        {{- with merge dict .Values.podLabels .Values.commonLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # A new configuration restarts the nodes, one after the other.
        checksum/config: {{ include "phalanx.config" . | sha256sum }}
        {{- if not (hasPrefix "0.1." .Values.image.tag) }}
        phalanx/drains-itself: "true"
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "phalanx.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      serviceAccountName: {{ include "phalanx.serviceAccount" . }}
      automountServiceAccountToken: true
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey .Values.affinity "podAntiAffinity") }}
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "phalanx.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "phalanx.selector" . | nindent 20 }}
          {{- end }}
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: {{ .Values.zoneLabel }}
          whenUnsatisfiable: {{ .Values.topologySpread.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{- include "phalanx.selector" . | nindent 14 }}
        {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: phalanx
          {{- include "phalanx.container" . | nindent 10 }}
          args: [server, --config, /etc/phalanx/phalanx.toml, --log-json]
          env:
            - name: PHALANX_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: PHALANX_PEER_ADVERTISE, value: "{{ $host }}:7520"}
            - {name: PHALANX_CLIENT_ADVERTISE, value: "{{ $host }}:7420"}
            # Variables, because an older image would refuse these keys in its file.
            - {name: PHALANX_KUBERNETES_API, value: "https://kubernetes.default.svc"}
            - {name: PHALANX_KUBERNETES_CREDENTIALS_DIR, value: /var/run/secrets/kubernetes.io/serviceaccount}
            - {name: PHALANX_KUBERNETES_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PHALANX_KUBERNETES_ZONE_LABEL, value: {{ quote .Values.zoneLabel }}}
            - {name: PHALANX_KUBERNETES_STATEFUL_SET, value: {{ $name }}}
            # The rest of the grace period is for handing leaderships over.
            - name: PHALANX_KUBERNETES_STOP_SECONDS
              value: {{ sub .Values.terminationGracePeriodSeconds 30 | quote }}
            {{- with .Values.kafka.external.advertise }}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - name: PHALANX_GATEWAY_KAFKA_EXTERNAL_ADVERTISE
              value: {{ replace "{id}" "$(PHALANX_NODE_ID)" . | replace "{hostIP}" "$(HOST_IP)" | quote }}
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7420}
            - {name: peer, containerPort: 7520}
            - {name: admin, containerPort: 7620}
            {{- if include "phalanx.exposesConsole" . }}
            - {name: console, containerPort: 7720}
            {{- end }}
            {{- range $name, $port := include "phalanx.gatewayPorts" . | fromJson }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            {{- if .Values.kafka.external.advertise }}
            - {name: kafka-external, containerPort: 9094}
            {{- end }}
          # Time to read the log and the checkpoints. Nothing else restarts a node that is still at it.
          startupProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 5
            failureThreshold: {{ div (add .Values.startupSeconds 4) 5 }}
          # Only what a restart heals: /healthz does not look at other nodes, nor at the quorum.
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A node that hangs has nothing to drain.
            terminationGracePeriodSeconds: 60
          # The other nodes reach this one, and it has caught up: the disruption budget may let the next pod go.
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/phalanx}
            - {name: config, mountPath: /etc/phalanx, readOnly: true}
            {{- if $certificates }}
            - {name: certificates, mountPath: /etc/phalanx-tls, readOnly: true}
            {{- end }}
            {{- if .Values.tls.gatewaySecret }}
            - {name: gateway-certificate, mountPath: /etc/phalanx-gateways, readOnly: true}
            {{- end }}
            {{- if .Values.tls.crlConfigMap }}
            - {name: crl, mountPath: /etc/phalanx-crl, readOnly: true}
            {{- end }}
            {{- if .Values.console.tlsSecret }}
            - {name: console-certificate, mountPath: /etc/phalanx-console, readOnly: true}
            {{- end }}
            {{- include "phalanx.secretMounts" $secrets | indent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with $certificates }}
        # New ones are used without a restart.
        - name: certificates
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.tls.gatewaySecret }}
        - name: gateway-certificate
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.tls.crlConfigMap }}
        - name: crl
          configMap: {name: {{ . }}}
        {{- end }}
        {{- with .Values.console.tlsSecret }}
        - name: console-certificate
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- include "phalanx.secretVolumes" $secrets | indent 8 }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
