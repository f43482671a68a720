"""Transfers messages from a source queue to Phalanx. Nothing here is specific to RabbitMQ or SQS."""
