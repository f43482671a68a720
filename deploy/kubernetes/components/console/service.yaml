# A sign-in is known to one node only, so a browser must stay with it. Affinity holds for all ports of a service: hence one of its own.
apiVersion: v1
kind: Service
metadata:
  name: phalanx-console
  namespace: phalanx
spec:
  selector: {app.kubernetes.io/name: phalanx}
  sessionAffinity: ClientIP
  # As long as a sign-in lasts.
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 43200}}
  ports:
    - {name: console, port: 7720, targetPort: console, appProtocol: https}
