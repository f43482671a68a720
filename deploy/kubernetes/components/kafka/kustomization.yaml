# Serves clients of Apache Kafka on port 9092 of the service `phalanx`, to the pods that may reach the client port.
# Each node advertises the name of its pod. With the component `tls`, the port takes TLS only.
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
                  - {name: PHALANX_GATEWAY_KAFKA_LISTEN, value: "0.0.0.0:9092"}
                ports: [{name: kafka, containerPort: 9092}]
  - target: {kind: Service, name: phalanx$}
    patch: |-
      apiVersion: v1
      kind: Service
      metadata: {name: phalanx}
      spec:
        ports:
          - {port: 7420}
          - {name: kafka, port: 9092, targetPort: kafka}
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: test, path: /spec/ingress/1/ports/0/port, value: client}
      - {op: add, path: /spec/ingress/1/ports/-, value: {port: kafka}}
