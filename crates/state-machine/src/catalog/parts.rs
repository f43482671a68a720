//! Partitioned queues: one row that has the name and no messages, and a row for each part.
//!
//! Invariants: the parts have the uids that follow their queue's. They are created, changed and deleted in
//! the same entry as the queue, so they have its settings. None of these rows can be the target of a setting
//! or a binding, because such a transfer would not choose the part that a message's ordering group belongs
//! to.

use super::{Catalog, QueueEntry, QueueState, invalid, names};
use crate::command::{Annotations, CreateQueue, QueueSettings};
use crate::ids::QueueUid;
use crate::parts::Part;
use crate::reply::{Rejection, Reply};

impl QueueEntry {
    /// The part of a partitioned queue that this is, if it is one.
    #[must_use]
    pub fn part(&self) -> Option<Part<'_>> {
        Part::of(&self.name, &self.settings)
    }

    /// Whether its messages are in parts.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        self.settings.parts != 0 && self.part().is_none()
    }

    /// Its parts with their uids; none unless it is partitioned.
    pub fn parts(&self) -> impl Iterator<Item = (Part<'_>, QueueUid)> {
        let count = if self.is_partitioned() { self.settings.parts } else { 0 };
        (1..=count)
            .map(move |number| (Part { whole: &self.name, number, count }, self.uid + u64::from(number)))
    }

    pub(super) fn check_is_no_part(&self) -> Result<(), Rejection> {
        let Some(Part { whole, .. }) = self.part() else { return Ok(()) };
        Err(invalid(format!("{:?} is a part of {whole:?}: change or delete that queue", self.name)))
    }
}

/// Rejects the settings that need all messages or all consumers in one place.
pub(super) fn check_settings(settings: &QueueSettings) -> Result<(), String> {
    let conflicts = [
        (settings.strict, "strict", "parts keep the order only within each ordering group"),
        (!settings.fair_by.is_empty(), "fair_by", "no part sees all tenants"),
        (settings.single_active, "single_active", "each part would choose a consumer of its own"),
        (settings.exclusive, "exclusive", "each part would choose a consumer of its own"),
        (settings.auto_delete, "auto_delete", "no part knows whether the others are in use"),
        (settings.expires_ms != 0, "expires", "no part knows whether the others are in use"),
    ];
    match conflicts.into_iter().find(|(is_set, ..)| *is_set && settings.parts != 0) {
        Some((_, name, why)) => Err(format!("{name} is not for a partitioned queue: {why}")),
        None => Ok(()),
    }
}

impl Catalog {
    /// The rows that the parts of a queue have, in whatever state.
    pub fn parts_of<'a>(&'a self, whole: &'a QueueEntry) -> impl Iterator<Item = &'a QueueEntry> {
        whole.parts().filter_map(|(_, uid)| self.queue(uid))
    }

    /// Rejects a partitioned queue or a part as the target of `what`.
    pub(super) fn check_target_has_no_parts(
        &self,
        namespace: &str,
        name: &str,
        what: &str,
    ) -> Result<(), Rejection> {
        if self.lookup(namespace, name).is_none_or(|target| target.settings.parts == 0) {
            return Ok(());
        }
        Err(invalid(format!(
            "{name:?} is partitioned, and {what} cannot choose the part of a message: use an ordinary queue"
        )))
    }

    /// Rejects what ties a partitioned queue to one shard, or to the life of another queue.
    pub(super) fn check_parts_are_free(&self, command: &CreateQueue) -> Result<(), Rejection> {
        let has_parts = command.settings.parts != 0;
        let neighbour = self.lookup(&command.namespace, &command.colocate_with);
        if (has_parts && !command.colocate_with.is_empty())
            || neighbour.is_some_and(QueueEntry::is_partitioned)
        {
            return Err(invalid("a partitioned queue is on several shards, so it cannot share one"));
        }
        if has_parts && (!command.owner.is_empty() || Part::parse(&command.name).is_some()) {
            return Err(invalid("a partitioned queue has no owner, and is not named like a part"));
        }
        Ok(())
    }

    /// Adds the row of a new partitioned queue, and those of its parts.
    pub(super) fn create_partitioned(&mut self, mut whole: QueueEntry) -> Result<Reply, Rejection> {
        let count = whole.settings.parts as usize;
        self.check_settings_level(&whole.settings)?;
        self.check_queue_count(1 + count)?;
        let key = |uid| (whole.namespace.clone(), whole.name.clone(), uid);
        let is_target = self.forwardings.range(key(0)..=key(QueueUid::MAX)).next().is_some();
        if is_target || whole.settings.forward_to == whole.name {
            return Err(invalid("a queue forwards to this name, and could not choose the part of a message"));
        }
        let part_names: Vec<String> = whole.parts().map(|(part, _)| part.to_string()).collect();
        for name in &part_names {
            names::check("the name of a part", name).map_err(Rejection::Invalid)?;
            if self.lookup(&whole.namespace, name).is_some() {
                let why = format!("{name:?}, the name of a part, is taken or still being deleted");
                return Err(Rejection::AlreadyExists(why));
            }
        }
        let shards = self.shards_for_parts(count);
        if shards.len() != count {
            return Err(invalid("the cluster has no shards for the parts yet"));
        }
        whole.group = shards[0];
        whole.uid = self.assign_uid(&whole.name);
        self.put_queue(whole.clone());
        for (name, group) in part_names.into_iter().zip(shards) {
            let uid = self.assign_uid(&name);
            self.put_queue(QueueEntry { uid, name, group, annotations: Annotations::new(), ..whole.clone() });
        }
        Ok(Reply::Queue(Box::new(whole)))
    }

    /// Gives the parts of a queue its settings.
    pub(super) fn update_parts(&mut self, whole: &QueueEntry) {
        let updated = |part: &QueueEntry| QueueEntry {
            version: part.version + u64::from(part.settings != whole.settings),
            settings: whole.settings.clone(),
            own_settings: whole.own_settings.clone(),
            policies: whole.policies.clone(),
            ..part.clone()
        };
        let rows: Vec<QueueEntry> = self.parts_of(whole).map(updated).collect();
        rows.into_iter().for_each(|row| self.put_queue(row));
    }

    /// Checks that each part belongs to a queue, and has its settings.
    pub(super) fn check_parts(&self) -> Result<(), String> {
        for entry in self.queues().filter(|entry| entry.state() != QueueState::Deleting) {
            let Some(part) = entry.part() else { continue };
            let fits = self.lookup(&entry.namespace, part.whole).is_some_and(|whole| {
                whole.uid + u64::from(part.number) == entry.uid
                    && whole.settings == entry.settings
                    && !whole.is_deleted()
            });
            if !fits {
                return Err(format!("part {:?} does not follow its queue", entry.name));
            }
        }
        Ok(())
    }
}
