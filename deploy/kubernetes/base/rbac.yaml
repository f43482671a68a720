apiVersion: v1
kind: ServiceAccount
metadata:
  name: phalanx
---
# A node that is told to stop reads whether it is scaled away, and then drains first.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: phalanx
rules:
  # Without resourceNames: kustomize would take `phalanx` for the ConfigMap, and add its hash.
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: phalanx
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: phalanx}
subjects:
  - {kind: ServiceAccount, name: phalanx}
