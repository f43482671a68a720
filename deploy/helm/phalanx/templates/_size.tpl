{{- /* A cluster cannot shrink below the replicas of a shard, nor below the three of its catalog. */ -}}
{{- define "phalanx.nodesMin" -}}
{{- dig "cluster" "replicas" 0 .Values.config | max 3 -}}
{{- end -}}

{{- /*
Members of the installed cluster, also while it has no pods. 0 where no cluster is asked, as by
`helm template`.
*/ -}}
{{- define "phalanx.nodesBefore" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "phalanx.fullname" .) -}}
{{- dig "spec" "replicas" 0 $installed | default (dig "metadata" "annotations" "phalanx/nodes" 0 $installed) -}}
{{- end -}}

{{- define "phalanx.nodes" -}}
{{- .Values.replicaCount | default (include "phalanx.nodesBefore" .) -}}
{{- end -}}

{{- /* Refuses sizes that would stop queues. Rollbacks and `kubectl scale` meet scale-policy.yaml instead. */ -}}
{{- define "phalanx.checkSize" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "phalanx.fullname" .) -}}
{{- $wanted := int .Values.replicaCount -}}
{{- $before := include "phalanx.nodesBefore" . | int -}}
{{- $replicas := include "phalanx.nodesMin" . | int -}}
{{- $shrinks := and $wanted (lt $wanted $before) -}}
{{- if and $wanted (lt $wanted $replicas) (or $shrinks (gt (dig "cluster" "replicas" 0 .Values.config | int) 1)) -}}
  {{- fail (printf "replicaCount is %d, but %d replicas need as many nodes" $wanted $replicas) -}}
{{- else if and $shrinks (not $installed.spec.replicas) -}}
  {{- fail (printf "stopped nodes cannot drain: first set replicaCount=%d, then lower it" $before) -}}
{{- else if $shrinks -}}
  {{- range $id := untilStep (add1 $wanted | int) (add1 $before | int) 1 -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $installed.metadata.name $id) -}}
    {{- if and $pod (not (dig "metadata" "annotations" "phalanx/drains-itself" "" $pod)) -}}
      {{- fail (printf "node %d is too old to drain itself: first upgrade with replicaCount=%d" $id $before) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range dig "spec" "volumeClaimTemplates" list $installed -}}
  {{- $size := .spec.resources.requests.storage -}}
  {{- if ne (include "phalanx.mebibytes" $size) (include "phalanx.mebibytes" $.Values.persistence.size) -}}
    {{- $page := "docs/operating/kubernetes-operations.md#grow-the-volumes" -}}
    {{- fail (printf "persistence.size was %s, and Kubernetes cannot change it in place: see %s" $size $page) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- /* Kubernetes stores 1024Mi as 1Gi, and 1.1Gi in thousandths of a byte. */ -}}
{{- define "phalanx.mebibytes" -}}
{{- $units := dict "m" 0.001 "" 1 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- divf (mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[A-Za-z]*$" .))) 1048576 | int -}}
{{- end -}}
