{{- $name := include "phalanx.fullname" . -}}
{{- $certificates := include "phalanx.tlsSecret" . -}}
{{- $scheme := ternary "HTTPS" "HTTP" (ne $certificates "") -}}
{{- $annotation := "phalanx/nodes" -}}
{{- /* Empty where no cluster is asked, as by `helm template`. */ -}}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $nodes := dig "metadata" "annotations" $annotation "" $existing -}}
{{- if and $nodes (lt (int .Values.replicaCount) (int $nodes)) (not .Values.drained) -}}
{{- fail (printf "replicaCount is %v, and there are %s nodes: drain the last ones first (phalanx cluster drain), then set drained=true" .Values.replicaCount $nodes) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
  annotations:
    {{ $annotation }}: {{ .Values.replicaCount | quote }}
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
  template:
    metadata:
      labels:
        {{- include "phalanx.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # A new configuration restarts the nodes, one after the other.
        checksum/config: {{ include "phalanx.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # A node hands its leaderships over and stops within 11 seconds.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # Variables that Kubernetes makes of service names begin with PHALANX_, too, and a node refuses what it does not know.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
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
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.topologySpread.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{- include "phalanx.selector" . | nindent 14 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: phalanx
          image: "{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server, --config, /etc/phalanx/phalanx.toml, --log-json]
          env:
            - name: PHALANX_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- if gt (int .Values.replicaCount) 1 }}
            # A pod that comes later than the cluster joins it.
            - name: PHALANX_CLUSTER_JOIN
              value: {{ printf "%s-1.%s-headless.%s.svc:7520" $name $name .Release.Namespace | quote }}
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
          # The other nodes reach this one, and it has caught up: the disruption budget may let the next pod go.
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/phalanx}
            - {name: config, mountPath: /etc/phalanx, readOnly: true}
            {{- if $certificates }}
            - {name: certificates, mountPath: /etc/phalanx-tls, readOnly: true}
            {{- end }}
            {{- if .Values.console.tlsSecret }}
            - {name: console-certificate, mountPath: /etc/phalanx-console, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with $certificates }}
        # New ones are used without a restart.
        - name: certificates
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.console.tlsSecret }}
        - name: console-certificate
          secret: {secretName: {{ . }}, defaultMode: 0440}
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
