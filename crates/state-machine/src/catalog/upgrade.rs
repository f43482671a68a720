//! Upgrades the objects that gateways created below feature level 10 to the settings that new ones get.
//!
//! The constants below are stored forms of those releases, and must never change. A gateway could not do this
//! upgrade itself, because its objects also forward and dead-letter while it is switched off.
//!
//! In those releases, the `Status` of a Service Bus entity did not stop forwarding. So it takes effect only
//! with the entity's next update (ADR 0087).

use std::collections::BTreeSet;

use phalanx_levels::Feature;

use super::bindings::binding_target;
use super::{Catalog, QueueEntry};
use crate::command::{QueueKind, QueueSettings};
use crate::ids::QueueUid;
use crate::limits::EXPIRES_MAX_MS;

const ENTITY_ANNOTATION: &str = "servicebus.entity";
const BY_NAME_ANNOTATIONS: [&str; 4] =
    [ENTITY_ANNOTATION, "servicebus.source", "sqs.attribute.RedrivePolicy", "ibmmq.type"];
const PUBSUB_ANNOTATION: &str = "pubsub.subscription";
pub(super) const SQS_TENANT_HEADER: &str = "sqs-tenant";
pub(super) const SQS_FIFO_SUFFIX: &str = ".fifo";

impl Catalog {
    /// Upgrades the gateways' objects with uids above `uids_above`. Call this when the level first reaches
    /// theirs, and when a backup is restored.
    pub(super) fn upgrade_gateway_objects(&mut self, uids_above: QueueUid) {
        if !Feature::NamedTargets.is_in(self.level()) {
            return;
        }
        self.upgrade_filters(uids_above);
        self.upgrade_idle_expiries(uids_above);
        let rows = self.queues().filter(|row| row.uid > uids_above && is_outdated(row));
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
                let retention_ms = pubsub_retention_ms(row)?.min(EXPIRES_MAX_MS);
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
        // It had this setting only so that its backlog expired without consumers.
        let fixes_expiries = row.source.is_some() && row.annotations.contains_key(ENTITY_ANNOTATION);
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

fn is_outdated(row: &QueueEntry) -> bool {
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

/// The message retention of a Pub/Sub subscription. `ttl_ms` does not tell, because it may be the topic's
/// longer retention. A duration in JSON has 0, 3, 6 or 9 decimals.
fn pubsub_retention_ms(row: &QueueEntry) -> Option<u64> {
    let json = str::from_utf8(row.annotations.get(PUBSUB_ANNOTATION)?).ok()?;
    let (_, rest) = json.split_once(r#""messageRetentionDuration":""#)?;
    let (number, _) = rest.split_once('s')?;
    let (seconds, decimals) = number.split_once('.').unwrap_or((number, "000"));
    format!("{seconds}{}", decimals.get(..3)?).parse().ok()
}
