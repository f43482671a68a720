# Serves clients of AMQP 1.0 and JMS on port 5672 of the service `phalanx`, to the pods that may reach the client port.
# With the component `tls`, it takes TLS only.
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
                  - {name: PHALANX_GATEWAY_AMQP10_LISTEN, value: "0.0.0.0:5672"}
