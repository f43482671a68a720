# One node, little of everything.   helm install phalanx deploy/helm/phalanx -f deploy/helm/values-dev.yaml
replicaCount: 1
config:
  metrics:
    queues_max: 100
persistence:
  size: 2Gi
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 1Gi}
podDisruptionBudget:
  create: false
networkPolicy:
  enabled: false
