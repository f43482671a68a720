apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: phalanx
  namespace: phalanx
spec:
  selector: {matchLabels: {app.kubernetes.io/name: phalanx}}
  endpoints:
    - port: admin
      path: /metrics
      interval: 15s
      scheme: https
      tlsConfig:
        serverName: node.phalanx.internal
        ca: {secret: {name: phalanx-tls, key: ca.crt}}
      # One job is one cluster, for the alerts and the dashboard. Services in two namespaces may share a name.
      relabelings:
        - targetLabel: job
          sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_controller_name]
          separator: /
          replacement: phalanx/$1
