# One worker for each 100 messages of the queue `orders`: docs/operating/kubernetes-operations.md.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: worker
spec:
  scaleTargetRef: {name: worker}
  minReplicaCount: 0
  maxReplicaCount: 20
  triggers:
    # Over HTTP it counts messages in flight, too, so the last worker is not stopped while it has some.
    - type: rabbitmq
      metadata:
        protocol: http
        host: https://phalanx.phalanx.svc:15671
        vhostName: /
        queueName: orders
        mode: QueueLength
        value: "100"
      authenticationRef: {name: phalanx}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: phalanx
spec:
  configMapTargetRef:
    - {parameter: username, name: phalanx-keda, key: username}
    - {parameter: tls, name: phalanx-keda, key: tls}
  secretTargetRef:
    - {parameter: password, name: phalanx-users, key: keda}
    - {parameter: ca, name: phalanx-tls, key: ca.crt}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: phalanx-keda
data: {username: keda, tls: enable}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  selector: {matchLabels: {app.kubernetes.io/name: worker}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: worker, phalanx-client: "true"}
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        # Your program goes here. This one prints each message.
        - name: worker
          image: phalanx:0.3.0
          args: [consume, orders, --follow]
          env:
            - {name: PHALANX_SERVERS, value: "phalanx:7420"}
            - {name: PHALANX_CA, value: /etc/phalanx-ca/ca.crt}
            - {name: PHALANX_USER, value: worker}
            - {name: PHALANX_PASSWORD, valueFrom: {secretKeyRef: {name: phalanx-users, key: worker}}}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: ca, mountPath: /etc/phalanx-ca, readOnly: true}
      volumes:
        - name: ca
          secret: {secretName: phalanx-tls, items: [{key: ca.crt, path: ca.crt}]}
