# Serves clients of Pub/Sub on port 8085 of the service `phalanx`, to the pods that may reach the client port.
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
                  - {name: PHALANX_GATEWAY_PUBSUB_LISTEN, value: "0.0.0.0:8085"}
                ports: [{name: pubsub, containerPort: 8085}]
  - target: {kind: Service, name: phalanx$}
    patch: |-
      apiVersion: v1
      kind: Service
      metadata: {name: phalanx}
      spec:
        ports:
          - {port: 7420}
          - {name: pubsub, port: 8085, targetPort: pubsub}
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: test, path: /spec/ingress/1/ports/0/port, value: client}
      - {op: add, path: /spec/ingress/1/ports/-, value: {port: pubsub}}
