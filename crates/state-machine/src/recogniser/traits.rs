//! The behaviour that follows from a queue's kind, name and settings. A shard knows no more than these, so it
//! derives the same traits as the catalog.

use phalanx_levels::Feature;

use super::stored::{
    HOUSEKEEPING_PREFIXES, KAFKA_SHARE_PREFIX, OWN_DEAD_LETTER_SUFFIX, SNS_SUCCESSOR_PREFIX,
    SNS_TOPIC_SUFFIX, TOPIC_TREE_NAME,
};
use crate::catalog::{QueueEntry, is_standalone_name};
use crate::command::{QueueKind, QueueSettings};
use crate::reply::LeaveReason;

/// A behaviour that no single setting asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// Attempts count only while there is a dead-letter target, and a cycle of such targets is a retry loop
    /// without end. It is that of Pub/Sub's subscriptions.
    RetriesInTarget,
    /// With `dead_letter_at_receive`, the deliveries behind a failed one count as attempts too, as in SQS.
    CountsWholeBatches,
    /// A redrive without sequences leaves the deferred messages. Native programs fetch what they have
    /// deferred by such a redrive, but those of Service Bus would not find it again.
    KeepsDeferred,
    /// It is the dead-letter queue of the queue or subscription that it is named after. The name alone does
    /// not tell, because any queue could have such a name before feature level 9. `ignore_groups` came with
    /// that level, and is fixed at creation.
    OwnDeadLetterQueue,
    /// The topic's owner can limit only the bytes that it retains, and not the messages. It is that of
    /// Kafka's partitions, which are named `TOPIC~N`.
    LimitsOnlyBytes,
    /// The topic's bindings may change to whatever queue has the name of their target, as the subscriptions
    /// of IBM MQ and SNS do.
    FeedsByName,
    /// The subscription takes over the backlog of one that is about to be deleted.
    Successor,
    /// What it discards is no loss of a user, and counts as superseded.
    Housekeeping,
}

/// A set of [`Trait`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traits(u16);

impl Traits {
    /// Recognises a queue, topic, subscription or binding.
    #[must_use]
    pub fn of(kind: QueueKind, name: &str, settings: &QueueSettings) -> Self {
        let is_topic = kind == QueueKind::Topic;
        let has_source = matches!(kind, QueueKind::Subscription | QueueKind::Binding);
        let is_dead_letter_name = name.ends_with(OWN_DEAD_LETTER_SUFFIX);
        let retries_in_target = settings.count_all_deliveries
            && settings.ttl_retroactive
            && settings.dead_letter_on == LeaveReason::MaxDeliveries.bit()
            && has_source
            && is_standalone_name(name);
        let keeps_deferred = is_dead_letter_name || settings.dead_letter.ends_with(OWN_DEAD_LETTER_SUFFIX);
        let is_own_dead_letter_queue =
            kind == QueueKind::Queue && settings.ignore_groups && is_dead_letter_name;
        let feeds_by_name = name == TOPIC_TREE_NAME || name.ends_with(SNS_TOPIC_SUFFIX);
        let is_housekeeping = HOUSEKEEPING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || (is_topic && name.starts_with(KAFKA_SHARE_PREFIX));
        Self::default()
            .with(Trait::RetriesInTarget, retries_in_target)
            .with(Trait::CountsWholeBatches, settings.batch_by_group && settings.count_all_deliveries)
            .with(Trait::KeepsDeferred, keeps_deferred)
            .with(Trait::OwnDeadLetterQueue, is_own_dead_letter_queue)
            .with(Trait::LimitsOnlyBytes, is_topic && is_partition_name(name))
            .with(Trait::FeedsByName, feeds_by_name)
            .with(Trait::Successor, name.starts_with(SNS_SUCCESSOR_PREFIX))
            .with(Trait::Housekeeping, is_housekeeping)
    }

    /// Whether the set has this trait.
    #[inline]
    #[must_use]
    pub fn has(self, wanted: Trait) -> bool {
        self.0 & (1 << wanted as u16) != 0
    }

    /// Whether a redrive without sequences leaves the deferred messages, at this feature level.
    #[must_use]
    pub fn redrive_leaves_deferred(self, level: u32) -> bool {
        Feature::FailedParks.is_in(level) && self.has(Trait::KeepsDeferred)
    }

    fn with(self, added: Trait, is_present: bool) -> Self {
        Self(self.0 | (u16::from(is_present) << added as u16))
    }
}

impl QueueEntry {
    /// The traits of the row. They are derived at each call, so that the catalog needs no memory for them.
    #[must_use]
    pub fn traits(&self) -> Traits {
        Traits::of(self.kind(), &self.name, &self.settings)
    }
}

/// Whether a name ends in `~` and a number.
pub(super) fn is_partition_name(name: &str) -> bool {
    name.rsplit_once('~').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use QueueKind::{Queue, Subscription, Topic};

    use super::*;

    #[test]
    fn each_trait_follows_from_its_stored_form_and_from_no_similar_one() {
        let plain = QueueSettings::default();
        let counting = QueueSettings { count_all_deliveries: true, ..plain.clone() };
        let batching = QueueSettings { batch_by_group: true, ..counting.clone() };
        let dead_letter_on = LeaveReason::MaxDeliveries.bit();
        let retrying = QueueSettings { ttl_retroactive: true, dead_letter_on, ..counting.clone() };
        let unordered = QueueSettings { ignore_groups: true, ..plain.clone() };
        let entity = QueueSettings { dead_letter: "q/$deadletterqueue".into(), ..plain.clone() };
        let cases: [(QueueKind, &str, &QueueSettings, &[Trait]); 18] = [
            (Subscription, "/s", &retrying, &[Trait::RetriesInTarget]),
            (Subscription, "t/s", &retrying, &[]),
            (Queue, "/s", &retrying, &[]),
            (Subscription, "/s", &counting, &[]),
            (Queue, "q", &batching, &[Trait::CountsWholeBatches]),
            (Queue, "q", &entity, &[Trait::KeepsDeferred]),
            (Queue, "q/$deadletterqueue", &plain, &[Trait::KeepsDeferred]),
            (Queue, "q/$deadletterqueue", &unordered, &[Trait::KeepsDeferred, Trait::OwnDeadLetterQueue]),
            (Topic, "t~12", &plain, &[Trait::LimitsOnlyBytes]),
            (Topic, "t~1of2", &plain, &[]),
            (Topic, "t.topic", &plain, &[Trait::FeedsByName]),
            (Topic, "amqp.topics", &plain, &[Trait::FeedsByName]),
            (Topic, "t.topics", &plain, &[]),
            (Subscription, "/sns:a", &plain, &[Trait::Successor]),
            (Subscription, "/snapshot:a", &plain, &[Trait::Housekeeping]),
            (Topic, "~gateway.kafka.share.g", &plain, &[Trait::Housekeeping]),
            (Subscription, "~gateway.kafka.share.g/s", &plain, &[]),
            (Queue, "~gateway.amqp.delayed", &plain, &[]),
        ];
        for (kind, name, settings, traits) in cases {
            let expected = traits.iter().fold(Traits::default(), |all, one| all.with(*one, true));
            assert_eq!(Traits::of(kind, name, settings), expected, "{kind:?} {name}");
        }
    }
}
