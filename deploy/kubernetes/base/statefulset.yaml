apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: phalanx
spec:
  serviceName: phalanx-headless
  # Three or more. New nodes get their share, and those that are scaled away drain first.
  replicas: 3
  # Nodes are numbered from 1, and so are pods.
  ordinals: {start: 1}
  # At a first start, and after a loss of power, they need each other to become ready.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: {app.kubernetes.io/name: phalanx}}
  template:
    metadata:
      annotations: {phalanx/stateful-set: phalanx, phalanx/service: phalanx-headless}
    spec:
      # A node that is scaled away must copy its replicas in this time. A restart takes only seconds of it.
      terminationGracePeriodSeconds: 600
      serviceAccountName: phalanx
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
            - {name: SET, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['phalanx/stateful-set']"}}}
            - {name: SERVICE, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['phalanx/service']"}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: $(SERVICE).$(POD_NAMESPACE).svc}
            - {name: PHALANX_PEER_ADVERTISE, value: "$(SET)-$(PHALANX_NODE_ID).$(DOMAIN):7520"}
            - {name: PHALANX_CLIENT_ADVERTISE, value: "$(SET)-$(PHALANX_NODE_ID).$(DOMAIN):7420"}
            - {name: PHALANX_KUBERNETES_API, value: "https://kubernetes.default.svc"}
            - {name: PHALANX_KUBERNETES_CREDENTIALS_DIR, value: /var/run/secrets/kubernetes.io/serviceaccount}
            - {name: PHALANX_KUBERNETES_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PHALANX_KUBERNETES_STATEFUL_SET, value: $(SET)}
            # The rest of the grace period is for handing leaderships over.
            - {name: PHALANX_KUBERNETES_STOP_SECONDS, value: "570"}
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
            # A node that hangs has nothing to drain.
            terminationGracePeriodSeconds: 60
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
