# What each alert means and what to do: docs/operating/monitoring.md. One job is one cluster, and its name
# holds "phalanx": the Helm chart calls it phalanx/NAMESPACE/NAME.
groups:
  - name: phalanx
    rules:
      - alert: PhalanxMajorityDown
        expr: sum by (job) (up{job=~".*phalanx.*"}) * 2 <= count by (job) (up{job=~".*phalanx.*"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: too few nodes answer for a majority; queues are not served"

      - alert: PhalanxNodeDown
        expr: up{job=~".*phalanx.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: PhalanxNodeNotReady
        expr: phalanx_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, and is not ready"

      - alert: PhalanxPeerUnreachable
        expr: phalanx_peer_reachable == 0 and on (job) (min by (job) (up{job=~".*phalanx.*"}) == 1)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach node {{ $labels.peer }}, although all nodes run"

      - alert: PhalanxNodeCutOff
        expr: phalanx_conditions{kind="cut_off"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is cut off from most other nodes, and serves nothing"

      - alert: PhalanxClockWrong
        expr: abs(phalanx_clock_ahead_seconds) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its clock is {{ $value | humanizeDuration }} from the others', so it leads nothing"

      - alert: PhalanxGroupWithoutLeader
        expr: max by (job, group) (phalanx_group_leads) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: nobody leads group {{ $labels.group }}; its queues are not served"

      - alert: PhalanxReplicaDiverged
        expr: phalanx_group_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the state of its replica of group {{ $labels.group }} is not its leader's"

      - alert: PhalanxMessagesLost
        expr: phalanx_conditions{kind="messages_lost"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged messages of which no good copy exists"

      - alert: PhalanxDamageUnrepaired
        expr: phalanx_conditions{kind="unrepaired"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a damaged checkpoint, and no other replica can give a copy"

      - alert: PhalanxDamageFound
        expr: increase(phalanx_damage_found_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damaged data: check its disk"

      - alert: PhalanxReplicaDamaged
        expr: phalanx_conditions{kind="damaged"} > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a damaged replica, which is being repaired"

      - alert: PhalanxReplicaCatchingUp
        expr: phalanx_conditions{kind=~"catching_up|no_vote"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has replicas that are catching up: stop no other node"

      - alert: PhalanxReplicaLags
        expr: >-
          max by (job, group) (phalanx_group_last_index)
          - on (job, group) group_right () phalanx_group_applied_index > 100000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanize }} entries behind in group {{ $labels.group }}"

      - alert: PhalanxReplicaSilent
        expr: phalanx_group_silent == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its replica of group {{ $labels.group }} does not answer"

      - alert: PhalanxDiskHangs
        expr: phalanx_conditions{kind="disk_hangs"} > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its disk hangs"

      - alert: PhalanxNoSpace
        expr: phalanx_conditions{kind="no_space"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: messages are refused, because too many disks are full"

      - alert: PhalanxDiskLow
        expr: phalanx_disk_low == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk is nearly full, and the node takes no messages"

      - alert: PhalanxDiskFull
        expr: phalanx_log_full == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes no entries: its disk is full"

      - alert: PhalanxLogOverBudget
        expr: phalanx_log_used_bytes > phalanx_log_budget_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the log holds more than its budget; checkpoints do not keep up"

      - alert: PhalanxSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(phalanx_log_write_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: one write to the log in a hundred takes {{ $value | humanizeDuration }}"

      - alert: PhalanxSlowCommits
        expr: histogram_quantile(0.99, sum by (job, le) (rate(phalanx_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: one commit in a hundred takes {{ $value | humanizeDuration }}"

      - alert: PhalanxOverloaded
        expr: sum by (job) (rate(phalanx_call_errors_total{reason="OVERLOADED"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} refuses {{ $value | humanize }} calls a second for overload"

      - alert: PhalanxQueueFull
        expr: sum by (job) (increase(phalanx_call_errors_total{reason="QUEUE_FULL"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: producers are refused because a queue is at its limit"

      - alert: PhalanxInternalErrors
        expr: sum by (job) (increase(phalanx_call_errors_total{reason="INTERNAL"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} answered calls with INTERNAL: a defect"

      - alert: PhalanxNothingConsumed
        expr: >-
          sum by (job) (phalanx_messages_ready) > 0
          and sum by (job) (rate(phalanx_messages_acknowledged_total[15m])) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} messages wait, and nothing is acknowledged"

      - alert: PhalanxManyRedeliveries
        expr: >-
          sum by (job) (rate(phalanx_messages_redelivered_total[10m]))
          > 0.2 * sum by (job) (rate(phalanx_messages_delivered_total[10m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: more than a fifth of all deliveries are repetitions"
