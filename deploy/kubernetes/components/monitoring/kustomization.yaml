# For the Prometheus operator, and nodes with the component `tls`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [service-monitor.yaml]
