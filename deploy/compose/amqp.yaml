# Lets the nodes serve clients of RabbitMQ, too, at amqp://127.0.0.1:5672 and http://127.0.0.1:15672/api:
#   docker compose -f deploy/compose/compose.yaml -f deploy/compose/amqp.yaml up
x-amqp: &amqp
  PHALANX_GATEWAY_AMQP_LISTEN: "0.0.0.0:5672"
  PHALANX_GATEWAY_AMQP_MANAGEMENT_LISTEN: "0.0.0.0:15672"

services:
  phalanx-1:
    environment: *amqp
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
  phalanx-2:
    environment: *amqp
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:15673:15672"]
  phalanx-3:
    environment: *amqp
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:15674:15672"]
