//! Adds options such as `use doubles;` to the filters that gateways created below feature level 10. See
//! [`super::upgrade`].

use phalanx_filter::Options;

use super::{Catalog, QueueEntry};
use crate::ids::QueueUid;

const RULES_ANNOTATION: &str = "servicebus.rules";
pub(super) const JMS_ANNOTATION: &str = "amqp10.subscription";
/// The name prefix of the bindings for IBM MQ's subscriptions.
const MQ_BINDING_PREFIX: &str = "amqp.topics/";
/// The operators by which a translated selector with arithmetic is recognised.
const ARITHMETIC_SIGNS: [&str; 6] = [" + ", " - ", " * ", " / ", " % ", "-$"];

impl Catalog {
    /// Upgrades the filters. Call this before setting `targets_by_name`, whose absence identifies an older
    /// Service Bus subscription.
    pub(super) fn upgrade_filters(&mut self, uids_above: QueueUid) {
        let rows = self.queues().filter(|row| row.uid > uids_above && !row.is_deleted());
        let changed: Vec<QueueEntry> = rows.filter_map(with_options).collect();
        for row in changed {
            self.put_queue(row);
        }
    }
}

/// The row with options added to its filter; `None` if it needs no change.
fn with_options(row: &QueueEntry) -> Option<QueueEntry> {
    let source = row.source.as_ref()?;
    let filter = source.filter.as_str();
    let has_rules = row.annotations.contains_key(RULES_ANNOTATION) && !row.settings.targets_by_name;
    let is_selector = row.annotations.contains_key(JMS_ANNOTATION)
        || (source.target != 0 && row.name.starts_with(MQ_BINDING_PREFIX));
    let doubles = has_rules || (is_selector && ARITHMETIC_SIGNS.iter().any(|sign| filter.contains(*sign)));
    if !doubles || filter.is_empty() || Options::split(filter).0 != Options::default() {
        return None;
    }
    // `DeadLetteringOnFilterEvaluationExceptions` was only stored, so it waits for the next update.
    let options = Options { doubles, ..Options::default() };
    let mut changed = row.clone();
    changed.version += 1;
    let source = changed.source.as_mut()?;
    source.filter = format!("{options}{filter}");
    // A filter at the limit of its size has no room for them.
    source.check_syntax().ok()?;
    Some(changed)
}
