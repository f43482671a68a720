# Functions for `setup` and `cases` in parts.toml. $INSTALL is today's installer.

lines() { printf '%s\n' "$@"; }

packages() {
  local environment
  environment=$("$INSTALL" pip "$@")
  PATH=$environment/bin:$PATH
  PYTHONPYCACHEPREFIX=$environment/pycache
  unset PYTHONDONTWRITEBYTECODE
}

modules() { NODE_PATH=$("$INSTALL" npm "$@")/node_modules; }

# Installs a client of each protocol, in the version with which the release tested its gateway.
all_clients() {
  pinned() { grep "^$2==" "gateways/$1/tests/clients/requirements.txt"; }
  packages ./clients/python examples/sqs/requirements.txt pytest==8.4.2 pytest-xdist==3.8.0 \
    "$(pinned amqp091 pika)" "$(pinned kafka confluent-kafka)" "$(pinned pubsub google-cloud-pubsub)" \
    "$(pinned servicebus azure-servicebus)" "$(pinned servicebus python-qpid-proton)"
}

# The releases pinned kaskade 4.0.5, which refuses Python 3.14. The other versions are theirs.
kafka_clients() { packages confluent-kafka==2.16.2 kafka-python==3.0.13 kaskade==4.0.7; }

# The releases took Kafka's Java client from this wheel.
kafka_tools() {
  "$INSTALL" debian kcat openssl
  local jars=('*/jars/'{kafka-clients,slf4j-api,snappy-java}'-*.jar')
  CLASSPATH="$("$INSTALL" wheel deephaven-server==42.7 "${jars[@]}")/*"
}
