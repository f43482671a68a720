# For `transformers` of an overlay with its own `namespace`. It writes that where kustomize does not.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [transformers.yaml]
