# Three nodes. An overlay sets what differs between places: see overlays/.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: phalanx
labels:
  - pairs: {app.kubernetes.io/name: phalanx}
    includeTemplates: true
resources:
  - rbac.yaml
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
  - network-policy.yaml
configurations: [references.yaml]
configMapGenerator:
  - name: phalanx
    files: [phalanx.toml]
images:
  - name: phalanx
    newTag: 0.3.0
