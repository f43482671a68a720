"""Partitioned queues: calls about messages go to the parts, which are ordinary queues."""
