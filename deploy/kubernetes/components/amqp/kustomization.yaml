# Serves clients of RabbitMQ on ports 5672 and 15672 of the service `phalanx`, to the pods that may reach the client port.
# With the component `tls`, both ports take TLS only.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../amqp-port]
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
                  - {name: PHALANX_GATEWAY_AMQP_LISTEN, value: "0.0.0.0:5672"}
                  - {name: PHALANX_GATEWAY_AMQP_MANAGEMENT_LISTEN, value: "0.0.0.0:15672"}
                ports: [{name: amqp-management, containerPort: 15672}]
  - target: {kind: Service, name: phalanx$}
    patch: |-
      apiVersion: v1
      kind: Service
      metadata: {name: phalanx}
      spec:
        ports:
          - {port: 7420}
          - {name: amqp-management, port: 15672, targetPort: amqp-management}
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: test, path: /spec/ingress/1/ports/0/port, value: client}
      - {op: add, path: /spec/ingress/1/ports/-, value: {port: amqp-management}}
