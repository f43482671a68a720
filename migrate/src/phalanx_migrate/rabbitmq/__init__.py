"""Migration from RabbitMQ: definitions through the management API, and messages through AMQP 0-9-1."""
