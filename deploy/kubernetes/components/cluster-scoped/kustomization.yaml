# What a tenant of one namespace may not create. The names end with that namespace. Needs Kubernetes 1.30.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - zones.yaml
  - scale-policy.yaml
