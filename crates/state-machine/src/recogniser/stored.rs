//! The names, prefixes and annotation keys under which released gateways have stored their objects.

/// After the name of a queue or subscription, this names its own dead-letter queue, if that has
/// `ignore_groups`. It is deleted with its source, and has its access rules. The form is that of Service Bus.
pub const OWN_DEAD_LETTER_SUFFIX: &str = "/$deadletterqueue";
/// The topic whose routing keys are the topic strings of AMQP 1.0 and IBM MQ. Its bindings are IBM MQ's
/// subscriptions.
pub const TOPIC_TREE_NAME: &str = "amqp.topics";
/// Marks the filter of a subscription of that topic which takes two spellings of its topic string.
pub const WIDENED_FILTER_MARK: &str = "(false or ";
/// Begins the stored names of the subscriptions of JMS, which end in a hash.
pub const HASHED_SUBSCRIPTION_PREFIX: &str = "/amqp.";

/// Gateways may store a longer name as its beginning and a hash, bytes.
pub(super) const PLAIN_NAME_BYTES_MAX: usize = 240;
/// At least this much of such a name stays, bytes.
pub(super) const KEPT_NAME_BYTES_MIN: usize = 100;
/// The first words of the annotations that gateways write.
pub(super) const GATEWAY_WORDS: [&str; 8] =
    ["amqp", "amqp10", "ibmmq", "kafka", "pubsub", "servicebus", "sns", "sqs"];
/// Marks a subscription whose consumer relays its messages. The API has the same constant.
pub(super) const FEEDS_ANNOTATION: &str = "phalanx.feeds";
/// Gateways keep their own state, or second references to messages, in the queues whose names begin with
/// these.
pub(super) const HOUSEKEEPING_PREFIXES: [&str; 7] = [
    PUBSUB_SNAPSHOT_PREFIX,
    "~gateway.amqp.keep-alive.",
    "~gateway.amqp10.client-ids",
    "~gateway.amqp10.owner.",
    "~gateway.kafka.brokers",
    "~gateway.kafka.coordinator",
    "~gateway.kafka.stage.",
];

pub(super) const JMS_ANNOTATION: &str = "amqp10.subscription";
/// After the name of a JMS subscription, this names its *feed*: the subscription that brings it the messages
/// of a second topic.
pub(super) const JMS_FEED_SUFFIX: &str = ".feed";
/// In a rule, this prefix names a topic string.
pub(super) const TOPIC_STRING_PREFIX: &str = "topic:";

pub(super) const KAFKA_PARTITION_ANNOTATION: &str = "kafka.topic-id";
pub(super) const KAFKA_TOPIC_RECORD_KIND: &str = "~gateway.kafka.topic";
/// In a rule, this prefix names the topics that Kafka's clients see, and nothing else.
pub(super) const KAFKA_TOPIC_PREFIX: &str = "~kafka.topic.";
pub(super) const KAFKA_GROUP_PREFIX: &str = "~kafka.group.";
pub(super) const KAFKA_TRANSACTION_PREFIX: &str = "~kafka.transaction.";
/// Begins the topics of share groups. They are housekeeping, although the messages of their subscriptions
/// stand for records.
pub(super) const KAFKA_SHARE_PREFIX: &str = "~gateway.kafka.share.";

pub(super) const MQ_TYPE_ANNOTATION: &str = "ibmmq.type";
pub(super) const MQ_ALIAS_RECORD_KIND: &str = "mq.alias";
pub(super) const MQ_TOPIC_RECORD_KIND: &str = "mq.topic";

pub(super) const PUBSUB_SUBSCRIPTION_ANNOTATION: &str = "pubsub.subscription";
pub(super) const PUBSUB_SNAPSHOT_ANNOTATION: &str = "pubsub.snapshot";
pub(super) const PUBSUB_SNAPSHOT_PREFIX: &str = "/snapshot:";

pub(super) const SERVICE_BUS_ENTITY_ANNOTATION: &str = "servicebus.entity";
/// Marks the dead-letter queue of an entity.
pub(super) const SERVICE_BUS_SOURCE_ANNOTATION: &str = "servicebus.source";
pub(super) const SERVICE_BUS_RULES_ANNOTATION: &str = "servicebus.rules";
pub(super) const SERVICE_BUS_SUBSCRIPTIONS_SEGMENT: &str = "/subscriptions/";

/// Ends the name of a topic. A binding of it that is named after its target is a subscription from below
/// feature level 9.
pub(super) const SNS_TOPIC_SUFFIX: &str = ".topic";
/// Begins the name of a subscription that delivers the backlog of one that is about to be deleted.
pub(super) const SNS_SUCCESSOR_PREFIX: &str = "/sns:";
/// Hexadecimal digits in the name of the backlog of a subscription over HTTP.
pub(super) const SNS_ID_CHARS: usize = 12;

pub(super) const SQS_FIFO_SUFFIX: &str = ".fifo";
pub(super) const SQS_TENANT_HEADER: &str = "sqs-tenant";
pub(super) const SQS_REDRIVE_ANNOTATION: &str = "sqs.attribute.RedrivePolicy";
