# A backup each night. The secret `phalanx-bucket` has BACKUP_TO=s3://BUCKET/PREFIX/ and the AWS_* variables.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
patches:
  - target: {kind: Job}
    patch: |-
      - {op: replace, path: /metadata/name, value: phalanx-backup}
      - op: add
        path: /spec/template/spec/containers/0/args
        value: [backup, create, $(BACKUP_TO), --keep, "14", --timeout, 2m]
      # A job that hangs would prevent all later ones.
      - {op: add, path: /spec/activeDeadlineSeconds, value: 21600}
      - {op: replace, path: /kind, value: CronJob}
      - {op: move, from: /spec, path: /job}
      - op: add
        path: /spec
        value: {schedule: "0 3 * * *", timeZone: Etc/UTC, concurrencyPolicy: Forbid, jobTemplate: {}}
      - {op: move, from: /job, path: /spec/jobTemplate/spec}
