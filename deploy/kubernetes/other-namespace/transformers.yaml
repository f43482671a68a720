apiVersion: builtin
kind: PatchTransformer
metadata: {name: founders}
target: {kind: StatefulSet, labelSelector: app.kubernetes.io/name=phalanx}
# They win over phalanx.toml.
patch: |-
  - op: add
    path: /spec/template/spec/containers/0/env/-
    value:
      name: PHALANX_PEERS
      value: "1=$(SET)-1.$(DOMAIN):7520/$(SET)-1.$(DOMAIN):7420,\
        2=$(SET)-2.$(DOMAIN):7520/$(SET)-2.$(DOMAIN):7420,\
        3=$(SET)-3.$(DOMAIN):7520/$(SET)-3.$(DOMAIN):7420"
  - op: add
    path: /spec/template/spec/containers/0/env/-
    value:
      name: PHALANX_CLUSTER_JOIN
      value: "$(SET)-1.$(DOMAIN):7520,$(SET)-2.$(DOMAIN):7520,$(SET)-3.$(DOMAIN):7520,\
        $(SET)-4.$(DOMAIN):7520,$(SET)-5.$(DOMAIN):7520"
---
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: namespace}
replacements:
  - source: {kind: StatefulSet, name: phalanx, fieldPath: metadata.namespace}
    targets:
      - select: {kind: ValidatingAdmissionPolicy, name: phalanx.phalanx}
        fieldPaths: [spec.matchConstraints.namespaceSelector.matchExpressions.0.values.0]
      - select: {name: phalanx.phalanx}
        fieldPaths: [metadata.name]
        options: {delimiter: ., index: 1}
      - select: {kind: Certificate, name: phalanx}
        fieldPaths: [spec.dnsNames.0, spec.dnsNames.1, spec.dnsNames.2, spec.dnsNames.3]
        options: {delimiter: ., index: 1}
      - select: {kind: Certificate, name: phalanx}
        fieldPaths: [spec.dnsNames.4, spec.dnsNames.5]
        options: {delimiter: ., index: 2}
