//! The traits that follow from a queue's kind, name and settings. A shard knows no more than these and the
//! declared traits, so it gets the same result as the catalog.

use phalanx_levels::{Feature, Trait, Traits};

use super::stored::{
    HOUSEKEEPING_PREFIXES, KAFKA_SHARE_PREFIX, OWN_DEAD_LETTER_SUFFIX, SNS_SUCCESSOR_PREFIX,
    SNS_TOPIC_SUFFIX, TOPIC_TREE_NAME,
};
use crate::catalog::{QueueEntry, is_standalone_name};
use crate::command::{Declaration, QueueKind, QueueSettings};
use crate::reply::LeaveReason;

/// The traits of a queue, topic, subscription or binding. One without `declared` traits is recognised.
#[must_use]
pub fn traits_of(declared: Option<Traits>, kind: QueueKind, name: &str, settings: &QueueSettings) -> Traits {
    let has_source = matches!(kind, QueueKind::Subscription | QueueKind::Binding);
    let retries_in_target = settings.count_all_deliveries
        && settings.ttl_retroactive
        && settings.dead_letter_on == LeaveReason::MaxDeliveries.bit()
        && has_source
        && is_standalone_name(name);
    // The name does not tell by itself, because any queue could have it before feature level 9.
    // `ignore_groups` came with that level, and is fixed at creation.
    let is_own_dead_letter_queue =
        kind == QueueKind::Queue && settings.ignore_groups && name.ends_with(OWN_DEAD_LETTER_SUFFIX);
    // Service Bus also gives such a target to the native queues and subscriptions that its clients use.
    let keeps_deferred =
        name.ends_with(OWN_DEAD_LETTER_SUFFIX) || settings.dead_letter.ends_with(OWN_DEAD_LETTER_SUFFIX);
    // Releases have promised these four to native objects, which declare nothing.
    declared
        .unwrap_or_else(|| recognise(kind, name))
        .with(Trait::KeepsDeferred, keeps_deferred)
        .with(Trait::RetriesInTarget, retries_in_target)
        .with(Trait::CountsWholeBatches, settings.batch_by_group && settings.count_all_deliveries)
        .with(Trait::OwnDeadLetterQueue, is_own_dead_letter_queue)
}

fn recognise(kind: QueueKind, name: &str) -> Traits {
    let is_topic = kind == QueueKind::Topic;
    let feeds_by_name = name == TOPIC_TREE_NAME || name.ends_with(SNS_TOPIC_SUFFIX);
    let is_housekeeping = HOUSEKEEPING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || (is_topic && name.starts_with(KAFKA_SHARE_PREFIX));
    Traits::default()
        .with(Trait::LimitsOnlyBytes, is_topic && is_partition_name(name))
        .with(Trait::FeedsByName, feeds_by_name)
        .with(Trait::Successor, name.starts_with(SNS_SUCCESSOR_PREFIX))
        .with(Trait::Housekeeping, is_housekeeping)
        .with(Trait::ComesInBulk, is_topic && name.contains('~'))
}

/// Whether a redrive without sequences leaves the deferred messages of a queue, at this feature level.
#[must_use]
pub fn redrive_leaves_deferred(traits: Traits, level: u32) -> bool {
    Feature::FailedParks.is_in(level) && traits.has(Trait::KeepsDeferred)
}

impl QueueEntry {
    /// The traits of the row. They are derived at each call, so that the catalog needs no memory for them.
    #[must_use]
    pub fn traits(&self) -> Traits {
        let declared = self.declaration.as_ref().map(Declaration::traits);
        traits_of(declared, self.kind(), &self.name, &self.settings)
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
            (Topic, "t~12", &plain, &[Trait::LimitsOnlyBytes, Trait::ComesInBulk]),
            (Topic, "t~1of2", &plain, &[Trait::ComesInBulk]),
            (Topic, "t.topic", &plain, &[Trait::FeedsByName]),
            (Topic, "amqp.topics", &plain, &[Trait::FeedsByName]),
            (Topic, "t.topics", &plain, &[]),
            (Subscription, "/sns:a", &plain, &[Trait::Successor]),
            (Subscription, "/snapshot:a", &plain, &[Trait::Housekeeping]),
            (Topic, "~gateway.kafka.share.g", &plain, &[Trait::Housekeeping, Trait::ComesInBulk]),
            (Subscription, "~gateway.kafka.share.g/s", &plain, &[]),
            (Queue, "~gateway.amqp.delayed", &plain, &[]),
        ];
        for (kind, name, settings, traits) in cases {
            let expected: Traits = traits.iter().copied().collect();
            assert_eq!(traits_of(None, kind, name, settings), expected, "{kind:?} {name}");
            let is_documented = |one: &Trait| {
                matches!(
                    one,
                    Trait::RetriesInTarget
                        | Trait::KeepsDeferred
                        | Trait::CountsWholeBatches
                        | Trait::OwnDeadLetterQueue
                )
            };
            let declared = Traits::from_iter([Trait::IgnoresCase]);
            let expected = expected.iter().filter(is_documented).chain(declared.iter()).collect();
            assert_eq!(traits_of(Some(declared), kind, name, settings), expected, "declared {kind:?} {name}");
        }
    }
}
