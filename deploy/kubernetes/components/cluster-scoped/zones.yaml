# A node reads the zone of its machine.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: phalanx.phalanx
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: phalanx.phalanx
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: phalanx.phalanx}
subjects:
  - {kind: ServiceAccount, name: phalanx}
