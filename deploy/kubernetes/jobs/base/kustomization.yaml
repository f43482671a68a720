# A command of the administrator, for nodes with the components `tls` and `access`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: phalanx
resources: [job.yaml]
images:
  - name: phalanx
    newTag: 0.3.0
