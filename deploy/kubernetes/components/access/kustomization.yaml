# Access rules, from the secret `phalanx-access`: `password`, of the user `administrator`, and `key-secret`.
# Its further keys become files, too, such as one for access.token_keys. Needs the component `tls`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: phalanx}
      spec:
        template:
          spec:
            containers:
              - name: phalanx
                env:
                  - {name: PHALANX_ACCESS_ENABLED, value: "true"}
                  - {name: PHALANX_ACCESS_PASSWORD_FILE, value: /etc/phalanx-secrets/phalanx-access/password}
                  - {name: PHALANX_ACCESS_KEY_SECRET, value: /etc/phalanx-secrets/phalanx-access/key-secret}
                volumeMounts:
                  - {name: access, mountPath: /etc/phalanx-secrets/phalanx-access, readOnly: true}
            volumes:
              - name: access
                secret: {secretName: phalanx-access, defaultMode: 0440}
    target: {kind: StatefulSet}
