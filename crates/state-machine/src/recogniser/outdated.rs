//! Recognises the objects that gateways created below feature level 10, which `catalog/upgrade/` changes.

use super::stored::{
    JMS_ANNOTATION, MQ_TYPE_ANNOTATION, PUBSUB_SUBSCRIPTION_ANNOTATION, SERVICE_BUS_ENTITY_ANNOTATION,
    SERVICE_BUS_RULES_ANNOTATION, SERVICE_BUS_SOURCE_ANNOTATION, SQS_FIFO_SUFFIX, SQS_REDRIVE_ANNOTATION,
    SQS_TENANT_HEADER, TOPIC_TREE_NAME,
};
use crate::catalog::QueueEntry;
use crate::command::QueueSettings;

/// The annotations of the objects whose targets are names.
const BY_NAME_ANNOTATIONS: [&str; 4] = [
    SERVICE_BUS_ENTITY_ANNOTATION,
    SERVICE_BUS_SOURCE_ANNOTATION,
    SQS_REDRIVE_ANNOTATION,
    MQ_TYPE_ANNOTATION,
];
/// The operators by which a translated selector with arithmetic is recognised.
const ARITHMETIC_SIGNS: [&str; 6] = [" + ", " - ", " * ", " / ", " % ", "-$"];

/// Whether a gateway would now create this row with `targets_by_name`, which it does not have.
pub(crate) fn lacks_named_targets(row: &QueueEntry) -> bool {
    let QueueSettings { targets_by_name, refuses_forwarded, batch_by_group, .. } = row.settings;
    // A queue of SQS without attributes has no annotation. A native one may have such a name, too.
    let is_sqs_fifo = row.name.ends_with(SQS_FIFO_SUFFIX)
        && batch_by_group
        && row.settings.count_all_deliveries
        && row.settings.ttl_retroactive
        && row.settings.dead_letter.is_empty();
    let is_of_gateway = BY_NAME_ANNOTATIONS.iter().any(|key| row.annotations.contains_key(*key))
        || row.settings.fair_by == SQS_TENANT_HEADER
        || is_sqs_fifo;
    is_of_gateway && !targets_by_name && !refuses_forwarded && row.part().is_none()
}

/// Whether the row has `ttl_retroactive` only so that its backlog expires without consumers, as a
/// subscription of Service Bus does.
pub(crate) fn needs_fixed_expiries(row: &QueueEntry) -> bool {
    row.source.is_some() && row.annotations.contains_key(SERVICE_BUS_ENTITY_ANNOTATION)
}

/// Whether a subscription's backlog stops following its time to live. This is how a shard sees the upgrade of
/// a row that [`needs_fixed_expiries`]. Older clients clear `ttl_retroactive` too, but never set
/// `targets_by_name`.
pub(crate) fn fixes_open_expiries(before: &QueueSettings, after: &QueueSettings) -> bool {
    before.ttl_retroactive && !after.ttl_retroactive && !before.targets_by_name && after.targets_by_name
}

/// Whether the row's filter was translated from a language that computes with doubles. An older subscription
/// of Service Bus is identified by the absence of `targets_by_name`.
pub(crate) fn needs_doubles(row: &QueueEntry) -> bool {
    let Some(source) = &row.source else { return false };
    let has_rules =
        row.annotations.contains_key(SERVICE_BUS_RULES_ANNOTATION) && !row.settings.targets_by_name;
    let is_in_tree = row.name.strip_prefix(TOPIC_TREE_NAME).is_some_and(|rest| rest.starts_with('/'));
    let is_selector = row.annotations.contains_key(JMS_ANNOTATION) || (source.target != 0 && is_in_tree);
    has_rules || (is_selector && ARITHMETIC_SIGNS.iter().any(|sign| source.filter.contains(*sign)))
}

/// The message retention of a Pub/Sub subscription. `ttl_ms` does not tell, because it may be the topic's
/// longer retention. A duration in JSON has 0, 3, 6 or 9 decimals.
pub(crate) fn promised_retention_ms(row: &QueueEntry) -> Option<u64> {
    let json = str::from_utf8(row.annotations.get(PUBSUB_SUBSCRIPTION_ANNOTATION)?).ok()?;
    let (_, rest) = json.split_once(r#""messageRetentionDuration":""#)?;
    let (number, _) = rest.split_once('s')?;
    let (seconds, decimals) = number.split_once('.').unwrap_or((number, "000"));
    format!("{seconds}{}", decimals.get(..3)?).parse().ok()
}
