# Serves clients of Service Bus at the service `phalanx`, to the pods that may reach the client port.
# Ports 5671 and 443 are where they look with the component `tls`. Without it, name 5671 in the endpoint.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet}
    patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: phalanx}
      spec:
        template:
          spec:
            containers:
              - name: phalanx
                env:
                  - {name: PHALANX_GATEWAY_SERVICEBUS_LISTEN, value: "0.0.0.0:5671"}
                ports: [{name: servicebus, containerPort: 5671}]
  - target: {kind: Service, name: phalanx$}
    patch: |-
      apiVersion: v1
      kind: Service
      metadata: {name: phalanx}
      spec:
        ports:
          - {port: 7420}
          - {name: servicebus, port: 5671, targetPort: servicebus}
          - {name: servicebus-http, port: 443, targetPort: servicebus}
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: test, path: /spec/ingress/1/ports/0/port, value: client}
      - {op: add, path: /spec/ingress/1/ports/-, value: {port: servicebus}}
