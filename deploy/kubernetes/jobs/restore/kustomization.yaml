# Restores RESTORE_FROM of the secret `phalanx-bucket`. It needs a cluster without queues, so list it in place
# of `declare` until it has run.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
patches:
  - target: {kind: Job}
    patch: |-
      - {op: replace, path: /metadata/name, value: phalanx-restore}
      - op: add
        path: /spec/template/spec/containers/0/args
        value: [backup, restore, $(RESTORE_FROM), --timeout, 5m]
