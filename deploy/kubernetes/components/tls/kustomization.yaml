# Certificates for clients, nodes, probes and metrics, from the secret `phalanx-tls` (ca.crt, tls.crt, tls.key). docs/operating/kubernetes.md
# says how to make it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: nodes.yaml
  - target: {kind: Service, name: phalanx$}
    patch: |-
      - {op: replace, path: /spec/ports/0/appProtocol, value: https}
  - target: {kind: ServiceMonitor}
    patch: |-
      - {op: add, path: /spec/endpoints/0/scheme, value: https}
      - op: add
        path: /spec/endpoints/0/tlsConfig
        value:
          serverName: node.phalanx.internal
          ca: {secret: {name: phalanx-tls, key: ca.crt}}
