apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: phalanx
  namespace: phalanx
spec:
  secretName: phalanx-tls
  issuerRef: {name: phalanx-ca, kind: Issuer, group: cert-manager.io}
  # other-namespace/ finds the first six by their positions.
  dnsNames:
    - phalanx.phalanx.svc
    - phalanx.phalanx.svc.cluster.local
    - phalanx-console.phalanx.svc
    - phalanx-console.phalanx.svc.cluster.local
    - "*.phalanx-headless.phalanx.svc"
    - "*.phalanx-headless.phalanx.svc.cluster.local"
    - node.phalanx.internal
    - phalanx
    - localhost
  ipAddresses: [127.0.0.1, "::1"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
