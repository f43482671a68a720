"""Migration from Amazon SQS: queues are created through the gateway, messages sent through the native API."""
