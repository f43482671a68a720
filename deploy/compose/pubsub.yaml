# Lets the nodes serve clients of Google Cloud Pub/Sub, too:
#   docker compose -f deploy/compose/compose.yaml -f deploy/compose/pubsub.yaml up
#   export PUBSUB_EMULATOR_HOST=127.0.0.1:8085
# Java and .NET need more than this variable: docs/protocols/pubsub.md#java
services:
  phalanx-1:
    environment: {PHALANX_GATEWAY_PUBSUB_LISTEN: "0.0.0.0:8085"}
    ports: ["127.0.0.1:8085:8085"]
  phalanx-2:
    environment: {PHALANX_GATEWAY_PUBSUB_LISTEN: "0.0.0.0:8085"}
    ports: ["127.0.0.1:8086:8085"]
  phalanx-3:
    environment: {PHALANX_GATEWAY_PUBSUB_LISTEN: "0.0.0.0:8085"}
    ports: ["127.0.0.1:8087:8085"]
