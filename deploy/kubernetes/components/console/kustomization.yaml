# Serves the web console on port 7720 of the service `phalanx-console`, to the pods that may reach the client port. Nodes refuse that
# unless they have the components `tls` and `access`. Without this component: kubectl port-forward pod/phalanx-1 7720
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service.yaml
patches:
  - target: {kind: StatefulSet}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: PHALANX_CONSOLE_LISTEN, value: "0.0.0.0:7720"}}
      - {op: add, path: /spec/template/spec/containers/0/ports/-, value: {name: console, containerPort: 7720}}
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: test, path: /spec/ingress/1/ports/0/port, value: client}
      - {op: add, path: /spec/ingress/1/ports/-, value: {port: console}}
