//! Feature levels: a cluster may use a feature only once all its nodes support it (ADR 0031). This keeps
//! replicas of different versions identical during a rolling upgrade.
//!
//! Level 1 is everything before there were levels. Each change to what `apply` does gets a constant here, in
//! the order of the levels. A queue setting names its level in its [rule](crate::command::SETTING_RULES).

/// The newest feature level that this version knows.
pub const LEVEL: u32 = 11;

/// Queues can migrate to other shards. Signed tokens have access entries, and there are quotas.
pub const MIGRATION_LEVEL: u32 = 2;

/// Every entry names the feature level, so that shards follow it: see
/// [`Batch::level`](crate::command::Batch::level).
pub const LEVEL_IN_BATCHES: u32 = 3;
/// All queues of a transaction remember its reply.
pub const TRANSACTION_RESULTS_LEVEL: u32 = 3;
/// A delivery counts as an attempt only if it is known to have begun: see `queue/delivery/suspects.rs`.
pub const SUSPECTS_LEVEL: u32 = 3;

/// There are annotations, and rows say when they were updated. Access keys can be revoked.
pub const ANNOTATIONS_LEVEL: u32 = 4;
/// The catalog has records.
pub const RECORDS_LEVEL: u32 = 4;
/// The machine counts a queue again when a transaction has planned a send to it, even if the transaction is
/// rejected: the queue may have forgotten expired ids.
pub const PLANS_COUNTED_LEVEL: u32 = 4;

/// The options that other protocols need: late acks, details of a reject, owners of queues, and the options
/// of consumers and purges. Below it the machine ignores their fields, as older replicas do.
pub const GATEWAY_OPTIONS_LEVEL: u32 = 5;

/// A transaction can take messages by their sequences, and all nodes can select messages by state and by a
/// part of the body.
pub const TAKE_LEVEL: u32 = 6;
/// A dead letter names the consumer that had it last.
pub const LAST_HOLDER_LEVEL: u32 = 6;

/// A message can count for several records: `Append` and `TrimTopic`.
pub const OFFSETS_LEVEL: u32 = 7;
/// A node may store its checkpoints with a value log, which older ones cannot read.
pub const VALUE_LOG_LEVEL: u32 = 7;

/// A cluster may have [`QUEUES_MAX`](crate::catalog::QUEUES_MAX) queues.
pub const MANY_QUEUES_LEVEL: u32 = 8;

/// A page can say that a body is lost, and its message is parked as damaged.
pub const LOST_BODIES_LEVEL: u32 = 9;
/// Nodes write sparse pages again, and keep small pages in the value log.
pub const PAGE_COMPACTION_LEVEL: u32 = 9;
/// A compacted topic can keep tombstones, and its keys can expire.
pub const KEY_RETENTION_LEVEL: u32 = 9;
/// A batch of an `Append` can ignore the limits of its topic.
pub const IGNORED_LIMITS_LEVEL: u32 = 9;
/// There can be a role that every caller has.
pub const COMMON_ROLE_LEVEL: u32 = 9;
/// A backup replaces internal queues and the records of gateways.
pub const REPLACING_RESTORE_LEVEL: u32 = 9;
/// A nack can come late, a receive says how long it is remembered, a queue has more receivers than streams,
/// and a dead letter has the time of its first delivery.
pub const RECEIVER_OPTIONS_LEVEL: u32 = 9;
/// In a fair queue, a message that moves up passes no earlier one of its tenant.
pub const TENANT_ORDER_LEVEL: u32 = 9;
/// There are standalone subscriptions, and a subscription can take the backlog of another one.
pub const STANDALONE_LEVEL: u32 = 9;
/// Holds on groups, credit, changed headers, cancelling what is scheduled, more ways to receive by sequence,
/// and returning messages in a transaction.
pub const HOLDS_LEVEL: u32 = 9;
/// A transaction can publish to several topics, and send deduplication ids to other shards.
pub const TRANSACTION_TARGETS_LEVEL: u32 = 9;
/// Filters can use the extended language, and make changed copies.
pub const EXTENDED_FILTERS_LEVEL: u32 = 9;
/// Consumers can have selectors.
pub const SELECTORS_LEVEL: u32 = HOLDS_LEVEL;
/// Messages can be moved to one subscription, and out of one in any state.
pub const SUBSCRIPTION_MOVES_LEVEL: u32 = 9;
/// Idle shards sleep.
pub const SLEEP_LEVEL: u32 = 9;
/// Shards can be added to a running cluster.
pub const ADDED_SHARDS_LEVEL: u32 = 9;
/// Nodes name their machines, a move of a replica can be taken back, and the cluster balances itself.
pub const AUTO_BALANCE_LEVEL: u32 = 9;
/// Nodes keep indexes of their pages, and read those at a start.
pub const PAGE_INDEX_LEVEL: u32 = 9;
/// Queues move while they are open, and are spread by load.
pub const LIVE_MOVES_LEVEL: u32 = 9;
/// Standby nodes can follow the cluster, and late settles count only within an epoch of tokens.
pub const STANDBY_LEVEL: u32 = 9;

/// Whether a redrive without sequences leaves the deferred messages of a queue with this dead-letter target.
/// Native programs fetch what they have deferred in that way. Those of Service Bus would not find it again.
#[must_use]
pub fn redrive_leaves_deferred(queue: &str, dead_letter: &str, level: u32) -> bool {
    level >= FAILED_PARKS_LEVEL
        && [queue, dead_letter].iter().any(|name| name.ends_with(crate::limits::OWN_DEAD_LETTER_SUFFIX))
}

/// Whether the deferred messages of a queue wait for a consumer that will ask for them. Gateways also defer
/// what has failed: below [`FAILED_PARKS_LEVEL`], and in their own queues.
#[must_use]
pub fn is_deferral_normal(queue: &str, level: u32) -> bool {
    level >= FAILED_PARKS_LEVEL && !queue.starts_with(crate::limits::GATEWAY_PREFIX)
}

/// Queues count why their messages end, and shards keep these books when a queue is deleted.
pub const BOOKS_LEVEL: u32 = 10;
/// Access rules know the names that clients use and the action `subscribe`, and denials bind administrators.
pub const OBJECT_RULES_LEVEL: u32 = 10;
/// The name of a role can have the punctuation of an issuer's groups and scopes, such as `/` and `:`.
pub const ROLE_PUNCTUATION_LEVEL: u32 = 10;
/// A restore brings back policies and access entries, and these keep their access keys.
pub const RESTORED_RULES_LEVEL: u32 = 10;
/// A receive can decide the end of a message, an expiry is one instant in subscriptions and for deferred
/// messages, changed settings can reach stored messages, and an idle queue never expires early.
pub const ENDS_LEVEL: u32 = 10;
/// A message that is parked as failed differs from a deferred one.
pub const FAILED_PARKS_LEVEL: u32 = 10;
/// A transaction can take any waiting message of a subscription, and send messages as if they were moved.
pub const EDITED_MOVES_LEVEL: u32 = 10;
/// A consumer that attaches again gets the auto-acknowledged messages that never reached it.
pub const CONSUMER_PROGRESS_LEVEL: u32 = 10;
/// From this level on, a stream can limit its deliveries of each group, expect receipts, and ask for a least
/// time to attach again.
pub const GROUP_WINDOW_LEVEL: u32 = 10;
/// Filters compare numbers of more than 28 digits exactly, and can have such constants.
pub const LONG_NUMBERS_LEVEL: u32 = 10;

/// A filter can begin with `use doubles;`, `use floats;` and `use dead_letters;`.
pub const FILTER_OPTIONS_LEVEL: u32 = 10;
/// A consumer can retire, and can have a negative priority.
pub const RETIRED_CONSUMERS_LEVEL: u32 = 10;
/// A message can say in headers how its deduplication id counts.
pub const DEDUP_OPTIONS_LEVEL: u32 = 10;
/// The consumers of a `single_active` queue keep their places through a change of leader.
pub const KEPT_PLACES_LEVEL: u32 = 10;
/// Dead letters reach a gateway in the order in which they have left, whatever their priorities.
pub const ORDERED_TRANSIT_LEVEL: u32 = 10;
/// Messages have the larger headers and higher priorities of [`MessageLimits`](crate::limits::MessageLimits).
pub const MESSAGE_LIMITS_LEVEL: u32 = 10;
/// Remembered ids, group states and changed headers are bounded by their queue's size and the nodes' memory.
pub const ID_MEMORY_LEVEL: u32 = 10;
/// A shard records which entries of other shards a standby needs first.
pub const DEPENDENCIES_LEVEL: u32 = 10;
/// Targets can be names, and are names for the objects of gateways.
pub const NAMED_TARGETS_LEVEL: u32 = 10;
/// A transaction can have more parts, and send messages that earlier entries have staged.
pub const LARGE_TRANSACTIONS_LEVEL: u32 = 10;
/// A topic's log has transactions, batches that come in parts, and messages that are retained for longer.
pub const LOG_TRANSACTIONS_LEVEL: u32 = 10;
/// A delayed message can enter its queue or topic when it is due, or let its group pass it. It keeps a topic
/// from expiring.
pub const ENQUEUE_DUE_LEVEL: u32 = 10;
/// Consumers have a group mode and can send failed messages behind the others, acks can keep their order, and
/// `count_all_deliveries` counts the deliveries that end with their batch.
pub const GROUP_MODES_LEVEL: u32 = 10;
/// A topic that retains as much as any topic can rejects further messages, and no longer drops its oldest.
pub const FULL_RETENTION_LEVEL: u32 = 10;
/// A consumer whose id names a node's process ends the leases of that node's earlier processes.
/// A detach can say that a process is gone.
pub const RESTARTS_LEVEL: u32 = 10;
/// `ready_max` and `ready_bytes_max` evict for one message of a batch after the other.
pub const EVICTION_BY_ARRIVAL_LEVEL: u32 = 10;
/// In a fair queue, no message moves up into a taken round when one that was parked before is removed.
pub const FREE_ROUNDS_LEVEL: u32 = 10;
/// The value log keeps segments of the log, so that large bodies are written once.
pub const ADOPTED_SEGMENTS_LEVEL: u32 = 10;
/// An idle log repeats the state of its groups after a checkpoint, so that earlier damage hides nothing.
pub const LOG_SUMMARIES_LEVEL: u32 = 11;

/// A deletion first delivers what is leaving the queue, and targets forget the sources that were deleted. A
/// seek is rejected while dead letters are leaving.
pub const FINISHED_TRANSFERS_LEVEL: u32 = 11;
/// Producers, consumers, group states, changed headers and schedules count in full against the nodes' memory.
/// Old settle results expire. Leaders have idle producers and the remains of deleted queues forgotten, and so
/// does the catalog removed nodes.
pub const FORGETTING_LEVEL: u32 = 11;
