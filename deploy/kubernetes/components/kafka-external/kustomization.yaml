# Serves clients of Kafka outside Kubernetes: node N at port 3109N of its machine. Needs the component `kafka`.
# Before you add a node, add its service.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [services.yaml]
patches:
  - target: {kind: StatefulSet}
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: PHALANX_GATEWAY_KAFKA_EXTERNAL_LISTEN, value: "0.0.0.0:9094"}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: PHALANX_GATEWAY_KAFKA_EXTERNAL_ADVERTISE, value: "$(HOST_IP):3109$(PHALANX_NODE_ID)"}
      - op: add
        path: /spec/template/spec/containers/0/ports/-
        value: {name: kafka-external, containerPort: 9094}
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: add, path: /spec/ingress/-, value: {ports: [{port: kafka-external}]}}
