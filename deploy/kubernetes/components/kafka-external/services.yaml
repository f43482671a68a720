apiVersion: v1
kind: Service
metadata: {name: phalanx-kafka-1, namespace: phalanx}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: phalanx, apps.kubernetes.io/pod-index: "1"}
  ports: [{name: kafka, port: 9094, targetPort: kafka-external, nodePort: 31091}]
---
apiVersion: v1
kind: Service
metadata: {name: phalanx-kafka-2, namespace: phalanx}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: phalanx, apps.kubernetes.io/pod-index: "2"}
  ports: [{name: kafka, port: 9094, targetPort: kafka-external, nodePort: 31092}]
---
apiVersion: v1
kind: Service
metadata: {name: phalanx-kafka-3, namespace: phalanx}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: phalanx, apps.kubernetes.io/pod-index: "3"}
  ports: [{name: kafka, port: 9094, targetPort: kafka-external, nodePort: 31093}]
