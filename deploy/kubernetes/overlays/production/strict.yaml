apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: phalanx
spec:
  template:
    spec:
      # Enough to copy a full volume away at 64 MiB/s.
      terminationGracePeriodSeconds: 1800
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would fail together, and two of three are the majority.
          preferredDuringSchedulingIgnoredDuringExecution: null
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app.kubernetes.io/name: phalanx}}
      containers:
        - name: phalanx
          env:
            - {name: PHALANX_KUBERNETES_STOP_SECONDS, value: "1770"}
            - {name: PHALANX_METRICS_QUEUES_MAX, value: "1000"}
          resources:
            requests: {cpu: "2", memory: 4Gi}
            limits: {memory: 4Gi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # Every send waits for this disk: take local or provisioned SSDs.
        # storageClassName: fast
        resources: {requests: {storage: 100Gi}}
