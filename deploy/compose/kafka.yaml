# Lets the nodes serve clients of Apache Kafka on this machine, too, with bootstrap.servers=127.0.0.1:9092:
#   docker compose -f deploy/compose/compose.yaml -f deploy/compose/kafka.yaml up
# Clients in containers of this project use bootstrap.servers=phalanx-1:9092.
services:
  phalanx-1:
    environment:
      PHALANX_GATEWAY_KAFKA_LISTEN: "0.0.0.0:9092"
      PHALANX_GATEWAY_KAFKA_EXTERNAL_LISTEN: "0.0.0.0:9094"
      PHALANX_GATEWAY_KAFKA_EXTERNAL_ADVERTISE: "127.0.0.1:9092"
    ports: ["127.0.0.1:9092:9094"]
  phalanx-2:
    environment:
      PHALANX_GATEWAY_KAFKA_LISTEN: "0.0.0.0:9092"
      PHALANX_GATEWAY_KAFKA_EXTERNAL_LISTEN: "0.0.0.0:9094"
      PHALANX_GATEWAY_KAFKA_EXTERNAL_ADVERTISE: "127.0.0.1:9093"
    ports: ["127.0.0.1:9093:9094"]
  phalanx-3:
    environment:
      PHALANX_GATEWAY_KAFKA_LISTEN: "0.0.0.0:9092"
      PHALANX_GATEWAY_KAFKA_EXTERNAL_LISTEN: "0.0.0.0:9094"
      PHALANX_GATEWAY_KAFKA_EXTERNAL_ADVERTISE: "127.0.0.1:9094"
    ports: ["127.0.0.1:9094:9094"]
