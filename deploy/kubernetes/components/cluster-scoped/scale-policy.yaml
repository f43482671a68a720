# Refuses sizes that would stop queues. With cluster.replicas = 5, change the 3.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: phalanx.phalanx
spec:
  matchConstraints:
    namespaceSelector:
      matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [phalanx]}]
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [phalanx]
  variables:
    # A Scale leaves 0 out.
    - {name: wanted, expression: "object.?spec.?replicas.orValue(0)"}
  validations:
    - expression: variables.wanted == 0 || variables.wanted >= 3
      message: 3 replicas need as many nodes; 0 stops the cluster
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: phalanx.phalanx
spec:
  policyName: phalanx.phalanx
  validationActions: [Deny]
