apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: phalanx
spec:
  serviceName: phalanx-headless
  # More: list the new nodes in phalanx.toml first. Fewer: drain the last ones first, see docs/operating/deploying.md.
  replicas: 3
  # Nodes are numbered from 1, and so are pods.
  ordinals: {start: 1}
  # At a first start, and after a loss of power, they need each other to become ready.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: {app.kubernetes.io/name: phalanx}}
  template:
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
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {app.kubernetes.io/name: phalanx}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: phalanx}}
      containers:
        - name: phalanx
          image: phalanx
          args: [server, --config, /etc/phalanx/phalanx.toml, --log-json]
          env:
            - name: PHALANX_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          ports:
            - {name: client, containerPort: 7420}
            - {name: peer, containerPort: 7520}
            - {name: admin, containerPort: 7620}
          # An hour to read the log and the checkpoints. Nothing else restarts a node that is still at it.
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 5
            failureThreshold: 720
          # Only what a restart heals: /healthz does not look at other nodes, nor at the quorum.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The other nodes reach this one, and it has caught up: the disruption budget may let the next pod go.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 3Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/phalanx}
            - {name: config, mountPath: /etc/phalanx, readOnly: true}
      volumes:
        - name: config
          configMap: {name: phalanx}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
