# These fields follow an overlay's namePrefix and nameSuffix.
nameReference:
  - kind: StatefulSet
    fieldSpecs:
      - {kind: StatefulSet, path: spec/template/metadata/annotations/phalanx\/stateful-set}
      - {kind: ValidatingAdmissionPolicy, path: spec/matchConstraints/resourceRules/resourceNames}
  - kind: Service
    version: v1
    fieldSpecs:
      - {kind: StatefulSet, path: spec/template/metadata/annotations/phalanx\/service}
