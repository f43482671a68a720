# Nodes reach each other; clients only the client port. Without TLS, whoever reaches the peer port may do anything with the cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: phalanx
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: phalanx}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: phalanx}}
      ports: [{port: peer}]
    # Pods with this label, in any namespace.
    - from:
        - namespaceSelector: {}
          podSelector: {matchLabels: {phalanx-client: "true"}}
        # For `kubectl exec`, whose command goes to the leader.
        - podSelector: {matchLabels: {app.kubernetes.io/name: phalanx}}
      ports: [{port: client}]
    # Monitors. Probes come from the machine and need no rule.
    - from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
      ports: [{port: admin}]
