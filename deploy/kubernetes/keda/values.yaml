# What workers.yaml needs beside the production values of the chart.
declare:
  resources:
    queues:
      - name: orders
  access:
    user:keda:
      password_file: /etc/phalanx-secrets/phalanx-users/keda
      rules: [{allow: observe, queues: orders}]
    user:worker:
      password_file: /etc/phalanx-secrets/phalanx-users/worker
      rules: [{allow: receive, queues: orders}]
networkPolicy:
  extraClients:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: keda}}
