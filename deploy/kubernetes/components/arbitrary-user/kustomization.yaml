# Leaves user and group to the platform, as OpenShift demands.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet|Job, labelSelector: "app.kubernetes.io/name in (phalanx, phalanx-job)"}
    patch: |-
      - {op: remove, path: /spec/template/spec/securityContext/runAsUser}
      - {op: remove, path: /spec/template/spec/securityContext/runAsGroup}
      - {op: remove, path: /spec/template/spec/securityContext/fsGroup}
  - target: {kind: CronJob, labelSelector: app.kubernetes.io/name=phalanx-job}
    patch: |-
      - {op: remove, path: /spec/jobTemplate/spec/template/spec/securityContext/runAsUser}
      - {op: remove, path: /spec/jobTemplate/spec/template/spec/securityContext/runAsGroup}
      - {op: remove, path: /spec/jobTemplate/spec/template/spec/securityContext/fsGroup}
