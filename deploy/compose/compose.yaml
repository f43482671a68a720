# Three nodes, Prometheus and Grafana on one machine, to try them out:   docker compose -f deploy/compose/compose.yaml up
# Then:   phalanx --servers 127.0.0.1:7420 queue create orders,   and http://localhost:3000 for the dashboard.
# The web console:   phalanx --servers 127.0.0.1:7420 console.   These nodes have neither TLS nor access rules, so they cannot publish theirs.
#
# All three nodes share this machine's disk and its fate. For real use see docs/operating/deploying.md.
name: phalanx

x-node: &node
  image: phalanx
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  restart: unless-stopped
  # Longer than the node takes to hand over and stop.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  PHALANX_PEERS: 1=phalanx-1:7520/phalanx-1:7420,2=phalanx-2:7520/phalanx-2:7420,3=phalanx-3:7520/phalanx-3:7420
  PHALANX_METRICS_QUEUES_MAX: "100"

services:
  phalanx-1:
    <<: *node
    environment: {<<: *environment, PHALANX_NODE_ID: "1"}
    ports: ["127.0.0.1:7420:7420"]
    volumes: ["phalanx-1:/var/lib/phalanx"]
  phalanx-2:
    <<: *node
    environment: {<<: *environment, PHALANX_NODE_ID: "2"}
    ports: ["127.0.0.1:7421:7420"]
    volumes: ["phalanx-2:/var/lib/phalanx"]
  phalanx-3:
    <<: *node
    environment: {<<: *environment, PHALANX_NODE_ID: "3"}
    ports: ["127.0.0.1:7422:7420"]
    volumes: ["phalanx-3:/var/lib/phalanx"]

  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["../prometheus:/etc/prometheus:ro"]

  grafana:
    image: grafana/grafana:12.1.0
    ports: ["127.0.0.1:3000:3000"]
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true"}
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/phalanx.json:/var/lib/grafana/dashboards/phalanx.json:ro

volumes:
  phalanx-1:
  phalanx-2:
  phalanx-3:
