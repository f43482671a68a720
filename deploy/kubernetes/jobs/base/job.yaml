apiVersion: batch/v1
kind: Job
metadata:
  name: phalanx-job
  labels: {app.kubernetes.io/name: phalanx-job}
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {phalanx-client: "true"}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: phalanx
          image: phalanx
          env:
            - {name: PHALANX_SERVERS, value: "phalanx:7420"}
            - {name: PHALANX_CA, value: /etc/phalanx-job/ca.crt}
            - {name: PHALANX_USER, value: administrator}
            - {name: PHALANX_PASSWORD_FILE, value: /etc/phalanx-job/password}
          envFrom:
            - secretRef: {name: phalanx-bucket}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: job, mountPath: /etc/phalanx-job, readOnly: true}
      volumes:
        - name: job
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: phalanx-tls, items: [{key: ca.crt, path: ca.crt}]}
              - secret: {name: phalanx-access, items: [{key: password, path: password}]}
