# cert-manager makes the secret of the component `tls`, with your issuer `phalanx-ca`, which must have a CA.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [certificate.yaml]
