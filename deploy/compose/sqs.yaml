# Lets the nodes serve clients of Amazon SQS, too:
#   docker compose -f deploy/compose/compose.yaml -f deploy/compose/sqs.yaml up
#   export AWS_ENDPOINT_URL=http://127.0.0.1:9324
services:
  phalanx-1:
    environment: {PHALANX_GATEWAY_SQS_LISTEN: "0.0.0.0:9324"}
    ports: ["127.0.0.1:9324:9324"]
  phalanx-2:
    environment: {PHALANX_GATEWAY_SQS_LISTEN: "0.0.0.0:9324"}
    ports: ["127.0.0.1:9325:9324"]
  phalanx-3:
    environment: {PHALANX_GATEWAY_SQS_LISTEN: "0.0.0.0:9324"}
    ports: ["127.0.0.1:9326:9324"]
