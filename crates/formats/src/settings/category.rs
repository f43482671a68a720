//! The categories that group settings in `--help`.

/// What a setting is about. `--help` lists the categories in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Category {
    /// Which messages of its topic a subscription receives.
    Selection,
    /// How consumers attach, and how long they keep messages.
    Consumers,
    /// The order in which messages are delivered.
    Order,
    /// What happens to messages whose processing fails.
    Retries,
    /// When messages become due, and when they expire.
    Timing,
    /// Which settled messages a topic keeps.
    Retention,
    /// How much is stored, and what happens beyond that.
    Limits,
    /// How duplicate messages are detected.
    Deduplication,
    /// Forwarding of all messages to another queue or topic.
    Forwarding,
    /// Spreading of a queue over several shards.
    Partitioning,
    /// When the queue, subscription or topic itself is deleted.
    Lifetime,
    /// What only gateways need, to behave like their originals. No guide teaches these to native programs.
    Gateways,
}

impl Category {
    /// The heading of the category in `--help`.
    pub fn title(self) -> &'static str {
        match self {
            Self::Selection => "Selection",
            Self::Consumers => "Consumers",
            Self::Order => "Delivery order",
            Self::Retries => "Retries and dead letters",
            Self::Timing => "Delay and expiry",
            Self::Retention => "Retention and compaction",
            Self::Limits => "Size limits",
            Self::Deduplication => "Deduplication",
            Self::Forwarding => "Forwarding",
            Self::Partitioning => "Partitioning",
            Self::Lifetime => "Automatic deletion",
            Self::Gateways => "Set by gateways",
        }
    }
}
