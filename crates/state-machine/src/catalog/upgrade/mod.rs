//! Rewrites older objects when the feature level rises, or a backup of an older cluster is restored (ADR
//! 0087).
//!
//! A gateway could not do this itself, because its objects also forward and dead-letter while it is switched
//! off.

mod filters;
mod objects;
mod records;

use phalanx_levels::Feature;

use super::rows::HeaderRow;
use super::{Catalog, QueueEntry};
use crate::limits::GATEWAY_PREFIX;

impl Catalog {
    /// Sets a higher feature level, and rewrites what would otherwise change its meaning.
    pub(super) fn upgrade_to(&mut self, level: u32) {
        if self.level() == Feature::KeyRetention.level() {
            self.keep_timestamp_limits();
        }
        // A second upgrade of the gateways' objects would undo what their users have set since the first.
        let has_older_objects = !Feature::NamedTargets.is_in(self.level());
        self.replace_header(&HeaderRow { level, ..self.header() });
        if has_older_objects {
            self.exempt_gateway_queues();
            self.upgrade_gateway_objects(0);
        }
    }

    /// After the feature level was raised: the queues of gateways lose what policies had given them.
    fn exempt_gateway_queues(&mut self) {
        let queues = self.queues.values().filter(|entry| entry.name.starts_with(GATEWAY_PREFIX));
        let exempted: Vec<QueueEntry> =
            queues.map(|entry| self.with_policies(QueueEntry::clone(entry), &[])).collect();
        exempted.into_iter().for_each(|entry| self.put_queue(entry));
    }
}
