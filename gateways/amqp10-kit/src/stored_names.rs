//! Stored strings that several gateways on AMQP 1.0 write or read. None of them may change.

/// The annotation of every Service Bus entity: a compact JSON object of strings, by the names that the
/// administration API has.
pub const ENTITY_ANNOTATION: &str = "servicebus.entity";
/// Follows the name of a Service Bus entity in that of its dead-letter queue.
pub const DEAD_LETTER_SUFFIX: &str = "/$deadletterqueue";
/// The annotation that has `QLOCAL` on each queue that was defined for IBM MQ.
pub const MQ_TYPE_ANNOTATION: &str = "ibmmq.type";
/// The annotation that has the `DEFPRTY` of such a queue, as a digit.
pub const MQ_PRIORITY_ANNOTATION: &str = "ibmmq.default-priority";
/// The kind and the key of the record that says whose rules hold for the queues that links create in its
/// namespace.
pub const NEW_QUEUES_RECORD: (&str, &str) = ("amqp10.namespace", "new_queues");
/// The value of that record for the rules of RabbitMQ.
pub const NEW_QUEUES_OF_RABBITMQ: &str = "rabbitmq";
