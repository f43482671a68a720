# Applies access.yaml and resources.yaml, which an overlay merges into the ConfigMap. The keys of the secret
# `phalanx-users` are files for `password_file`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: phalanx
resources: [../base]
configurations: [references.yaml]
configMapGenerator:
  - name: phalanx-declare
    literals: ["access.yaml={}", "resources.yaml={}"]
patches:
  - target: {kind: Job}
    patch: |-
      - {op: replace, path: /metadata/name, value: phalanx-declare}
      # Once it is gone, the next `kubectl apply` runs it again.
      - {op: add, path: /spec/ttlSecondsAfterFinished, value: 120}
      - {op: remove, path: /spec/template/spec/containers/0/envFrom}
      - op: add
        path: /spec/template/spec/volumes/0/projected/sources/-
        value: {configMap: {name: phalanx-declare}}
      - op: add
        path: /spec/template/spec/volumes/-
        value: {name: users, secret: {secretName: phalanx-users, optional: true}}
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: users, mountPath: /etc/phalanx-secrets/phalanx-users, readOnly: true}
      # Access comes first, because a new queue may need a higher quota.
      - {op: copy, from: /spec/template/spec/containers, path: /spec/template/spec/initContainers}
      - {op: replace, path: /spec/template/spec/initContainers/0/name, value: access}
      - op: add
        path: /spec/template/spec/initContainers/0/args
        value: [access, apply, --file, /etc/phalanx-job/access.yaml, --timeout, 5m]
      - op: add
        path: /spec/template/spec/containers/0/args
        value: [apply, --file, /etc/phalanx-job/resources.yaml, --timeout, 5m]
