# A Job cannot be changed. With the hash of its ConfigMap in its name, changed files make a new one.
nameReference:
  - kind: ConfigMap
    version: v1
    fieldSpecs:
      - {kind: Job, path: metadata/name}
