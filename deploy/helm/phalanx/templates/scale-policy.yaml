{{- include "phalanx.fillDefaults" . -}}
{{- if and (include "phalanx.isClusterScoped" .) (semverCompare ">= 1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $name := include "phalanx.globalName" . }}
{{- $nodes := include "phalanx.nodes" . | int }}
{{- $replicas := include "phalanx.nodesMin" . }}
# Refuses sizes that would stop queues, whoever asks: a rollback, `kubectl scale`, Argo CD or an autoscaler.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ include "phalanx.fullname" . }}]
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [configmaps]
        resourceNames: [{{ include "phalanx.fullname" . }}]
  variables:
    # A Scale leaves 0 out.
    - {name: wanted, expression: "dyn(object).?spec.?replicas.orValue(0)"}
    - {name: running, expression: "dyn(oldObject).?spec.?replicas.orValue(0)"}
    - {name: shrinks, expression: "variables.wanted > 0 && variables.wanted < variables.running"}
    - {name: isScale, expression: "request.kind.kind == 'Scale'"}
  validations:
    - expression: "!variables.shrinks || variables.wanted >= {{ $replicas }}"
      message: {{ $replicas }} replicas need as many nodes; 0 stops the cluster
    - expression: variables.running > 0 || variables.wanted == 0 || variables.wanted >= {{ $nodes }}
      message: stopped nodes cannot drain; first start all {{ $nodes }}, then lower the number
    # Tools apply each object by itself. The pods that stay could not start with the file of a single node.
    - expression: >-
        request.kind.kind != 'ConfigMap' || dyn(object).data['phalanx.toml'].contains('id = 2') ||
        oldObject.metadata.?annotations[?'phalanx/nodes'].orValue('0') in ['0', '1']
      message: {{ $replicas }} replicas need as many nodes, so their configuration stays
    # A rollback to an older chart would take the permissions from nodes that have yet to drain.
    - expression: >-
        !variables.shrinks || variables.isScale || [object, oldObject].all(set,
        dyn(set).spec.template.metadata.?annotations[?'phalanx/drains-itself'].hasValue())
      message: nodes of version 0.1.0 do not drain themselves; change size and version in separate steps
    {{- if and $nodes (or (eq $nodes 1) .Values.kafka.external.advertise) }}
    - expression: "!variables.isScale || variables.wanted <= {{ $nodes }}"
      message: further nodes need configuration or services of their own; raise replicaCount with Helm
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "phalanx.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
