"""Migration from Kafka: topics, records and group offsets, all written through the gateway."""
