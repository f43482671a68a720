//! Gives the objects that gateways created below feature level 10 the settings that new ones get.
//!
//! In those releases, the `Status` of a Service Bus entity did not stop forwarding. So it takes effect only
//! with the entity's next update.

use std::collections::BTreeSet;

use phalanx_levels::Feature;

use crate::catalog::bindings::binding_target;
use crate::catalog::{Catalog, QueueEntry};
use crate::command::QueueKind;
use crate::ids::QueueUid;
use crate::limits::EXPIRES_MAX_MS;
use crate::recogniser::outdated;

impl Catalog {
    /// Upgrades the gateways' objects with uids above `uids_above`. Call this when the level first reaches
    /// theirs, and when a backup is restored.
    pub(in crate::catalog) fn upgrade_gateway_objects(&mut self, uids_above: QueueUid) {
        if !Feature::NamedTargets.is_in(self.level()) {
            return;
        }
        self.upgrade_filters(uids_above);
        self.upgrade_idle_expiries(uids_above);
        let rows = self.queues().filter(|row| row.uid > uids_above && outdated::lacks_named_targets(row));
        let uids: Vec<QueueUid> = rows.map(|row| row.uid).collect();
        for uid in uids {
            self.upgrade_as_source(uid);
        }
        let successors: BTreeSet<QueueUid> = self
            .queues()
            .filter(|row| binding_target(row).is_some_and(|target| self.is_deleted(target)))
            .filter_map(|row| Some(self.lookup(&row.namespace, &row.target)?.uid))
            .collect();
        for uid in successors {
            self.inherit_bindings(uid);
        }
    }

    /// Adjusts idle expiries, because a Pub/Sub subscription must not expire before its messages do.
    fn upgrade_idle_expiries(&mut self, uids_above: QueueUid) {
        let too_short: Vec<(QueueUid, u64)> = self
            .queues()
            .filter(|row| row.uid > uids_above)
            .filter_map(|row| {
                let retention_ms = outdated::promised_retention_ms(row)?.min(EXPIRES_MAX_MS);
                let own = row.own_settings.as_deref().unwrap_or(&row.settings);
                (1..retention_ms).contains(&own.expires_ms).then_some((row.uid, retention_ms))
            })
            .collect();
        for (uid, retention_ms) in too_short {
            self.change_own_settings(uid, |settings| settings.expires_ms = retention_ms);
        }
    }

    fn upgrade_as_source(&mut self, uid: QueueUid) {
        let is_source = |row: &&QueueEntry| matches!(row.kind(), QueueKind::Queue | QueueKind::Subscription);
        let Some(row) = self.queue(uid).filter(is_source) else { return };
        let fixes_expiries = outdated::needs_fixed_expiries(row);
        self.change_own_settings(uid, |settings| {
            settings.ttl_retroactive &= !fixes_expiries;
            settings.targets_by_name = true;
        });
        if let Some(row) = self.queue(uid).filter(|row| row.followed_name().is_some())
            && let Ok(current) =
                self.with_dead_letter_uid(&row.namespace, row.settings.clone(), Some(&row.settings))
        {
            self.set_dead_letter_target(uid, current.dead_letter_uid);
        }
    }
}
