//! `UpdateQueue`: replaces a queue's settings, conditions or annotations, and increments its version.

use phalanx_levels::Feature;

use super::annotations::check_annotations;
use super::policies::ResolvedSettings;
use super::{Catalog, QueueEntry, settings};
use crate::command::{Annotations, QueueSettings, Source, UpdateQueue};
use crate::ids::{QueueUid, TimestampMs};
use crate::reply::{Rejection, Reply};

impl Catalog {
    /// Replaces all settings, and the annotations if there are some. If they are in force already, nothing
    /// changes: so a retried update gets the row of the first, although its `if_version` is one behind by
    /// then.
    pub(super) fn update_queue(
        &mut self,
        now_ms: TimestampMs,
        command: &UpdateQueue,
        annotations: Option<&Annotations>,
    ) -> Result<Reply, Rejection> {
        let Some(entry) = self.lookup(&command.namespace, &command.name) else {
            return Err(Rejection::NotFound);
        };
        let is_other = command.uid != 0 && entry.uid != command.uid;
        if entry.is_deleted() || entry.kind != command.kind || is_other {
            return Err(Rejection::NotFound);
        }
        entry.check_is_no_part()?;
        let with_added = self.update_with_added(entry, &command.settings, annotations);
        let sent = with_added.as_ref().map_or(&command.settings, |(settings, _)| settings);
        let annotations = with_added.as_ref().map(|(_, annotations)| annotations).or(annotations);
        if let Some((_, annotations)) = &with_added {
            check_annotations(annotations).map_err(Rejection::Invalid)?;
        }
        settings::check_kind(entry.kind(), sent).map_err(Rejection::Invalid)?;
        self.check_expiry_level(sent)?;
        let wanted = self.with_target_uids(entry, sent)?;
        let ResolvedSettings { settings, own_settings: own, policies } =
            self.policies_for(entry.kind(), &entry.namespace).resolve_replaced(entry, &wanted);
        settings::check_kind(entry.kind(), &settings).map_err(Rejection::Invalid)?;
        let source = entry.source.as_ref().map(|source| Source {
            topic: source.topic,
            pattern: command.pattern.clone(),
            filter: command.filter.clone(),
            target: source.target,
        });
        if let Some(source) = &source {
            self.check_conditions(source, Some(entry), None)?;
        } else if settings.compact && !entry.settings.compact {
            self.check_may_compact(entry)?;
        }
        let is_same_for_shard = settings == entry.settings && source == entry.source;
        let annotations = annotations.unwrap_or(&entry.annotations);
        let is_same = is_same_for_shard && *annotations == entry.annotations;
        let repeated = is_same && command.if_version.checked_add(1) == Some(entry.version);
        if command.if_version != 0 && command.if_version != entry.version && !repeated {
            return Err(Rejection::VersionMismatch { actual: entry.version });
        }
        settings::check_fixed(&entry.settings, &settings).map_err(Rejection::Invalid)?;
        let mut after = QueueEntry { settings, source, own_settings: own, policies, ..entry.clone() };
        if !is_same {
            after.version += 1;
            if Feature::Annotations.is_in(self.level()) {
                after.updated_ms = now_ms;
            }
            after.annotations.clone_from(annotations);
            // No caller may lift a denial by removing an annotation (ADR 0088).
            after.was_entity |= Feature::Declarations.is_in(self.level())
                && entry.declaration.is_none()
                && entry.has_entity_mark()
                && !after.has_entity_mark();
        }
        if is_same_for_shard && entry.confirmed_version == entry.version {
            after.confirmed_version = after.version;
        }
        self.check_quota(&after.namespace, std::slice::from_ref(&after))?;
        if after != *entry {
            let affects_sources = after.settings.refuses_forwarded != entry.settings.refuses_forwarded;
            self.put_queue(after.clone());
            self.update_parts(&after);
            if affects_sources {
                self.follow_forward_target(&after.namespace, &after.name);
            }
        }
        Ok(Reply::Queue(Box::new(after)))
    }

    /// The settings of an update, with the uids of their targets.
    fn with_target_uids(&self, entry: &QueueEntry, sent: &QueueSettings) -> Result<QueueSettings, Rejection> {
        let is_of_policy = entry.own_settings.as_ref().is_some_and(|own| own.dead_letter.is_empty())
            && sent.dead_letter == entry.settings.dead_letter;
        if is_of_policy {
            self.check_target_has_no_parts(&entry.namespace, &sent.forward_to, "forward_to")?;
            let dead_letter_uid = entry.settings.dead_letter_uid;
            let forward_to_uid = self.forward_target(&entry.namespace, &sent.forward_to);
            return Ok(QueueSettings { dead_letter_uid, forward_to_uid, ..sent.clone() });
        }
        let topic = entry.source.as_ref().map(|source| source.topic);
        self.with_dead_letter((&entry.namespace, &entry.name, topic), sent.clone(), Some(&entry.settings))
    }

    /// Changes settings that no policy has given, in a new version. Skips a deleted queue.
    pub(super) fn change_own_settings(&mut self, uid: QueueUid, change: impl Fn(&mut QueueSettings)) {
        let Some(mut row) = self.queue(uid).filter(|row| !row.is_deleted()).cloned() else { return };
        row.version += 1;
        change(&mut row.settings);
        if let Some(own) = row.own_settings.as_deref_mut() {
            change(own);
        }
        self.update_parts(&row);
        self.put_queue(row);
    }
}
