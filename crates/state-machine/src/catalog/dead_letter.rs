//! Resolves dead-letter targets: the settings of a queue or policy name a queue or topic, and the catalog
//! adds its uid.
//!
//! Cycles are allowed, such as a retry queue that returns messages after a while. The node that transfers the
//! messages counts their hops.

use phalanx_levels::Trait;

use super::standalone::is_standalone_name;
use super::{Catalog, QueueEntry, QueueState};
use crate::command::{QueueKind, QueueSettings};
use crate::ids::QueueUid;
use crate::limits::DRAINING_PREFIX;
use crate::parts::Part;
use crate::recogniser::OWN_DEAD_LETTER_SUFFIX;
use crate::reply::Rejection;

/// Namespace, name of the target, and the queue or subscription whose dead letters go to whatever has it.
pub(super) type FollowedName = (String, String, QueueUid);

impl QueueEntry {
    /// The dead-letter name that this row follows, if any. A part follows its partitioned queue instead, and
    /// a policy's target stays the one that the policy resolved.
    pub(super) fn followed_name(&self) -> Option<FollowedName> {
        let target = &self.own_settings.as_deref().unwrap_or(&self.settings).dead_letter;
        let follows = self.is_standalone() || (self.settings.targets_by_name && self.part().is_none());
        (follows && !target.is_empty()).then(|| (self.namespace.clone(), target.clone(), self.uid))
    }

    /// Whether this is another queue's own dead-letter queue.
    pub(super) fn is_own_dead_letter_queue(&self) -> bool {
        self.traits().has(Trait::OwnDeadLetterQueue)
    }

    pub(super) fn is_namesake(&self) -> bool {
        (self.name.ends_with(OWN_DEAD_LETTER_SUFFIX) && !self.is_own_dead_letter_queue())
            || (self.settings.parts == 0 && Part::parse(&self.name).is_some())
    }
}

impl Catalog {
    /// The rows that are named like a queue's own dead-letter queue, or like a part, without being one.
    pub fn namesakes(&self) -> impl Iterator<Item = &QueueEntry> {
        self.namesakes.iter().filter_map(|uid| self.queue(*uid))
    }

    /// The queue or subscription that sends its dead letters to `target`, and with which that is deleted.
    #[must_use]
    pub fn dead_letter_owner(&self, target: &QueueEntry) -> Option<&QueueEntry> {
        let source = self.lookup(&target.namespace, target.name.strip_suffix(OWN_DEAD_LETTER_SUFFIX)?)?;
        let is_used = !source.is_deleted() && source.settings.dead_letter_uid == target.uid;
        (is_used && target.is_own_dead_letter_queue()).then_some(source)
    }

    /// Whether this is a deleted queue's own dead-letter queue that forwards, and has not begun to drain. It
    /// still takes the dead letters of that queue, because their destination has not been deleted.
    #[must_use]
    pub fn forwards_last_dead_letters(&self, target: &QueueEntry) -> bool {
        let destination = target.settings.forward_to_uid;
        target.state() == QueueState::Deleting
            && !target.is_draining()
            && target.is_own_dead_letter_queue()
            && !target.settings.forward_paused
            && destination != 0
            && !self.is_deleted(destination)
    }

    /// Whether [`Self::forwards_last_dead_letters`] holds, and a deleted source may still have some.
    #[must_use]
    pub fn awaits_dead_letters(&self, target: &QueueEntry) -> bool {
        if !self.forwards_last_dead_letters(target) {
            return false;
        }
        let later_names = self.names_after(&target.namespace, DRAINING_PREFIX);
        let draining = later_names.take_while(|name| name.starts_with(DRAINING_PREFIX));
        let names = target.name.strip_suffix(OWN_DEAD_LETTER_SUFFIX).into_iter().chain(draining);
        let mut sources = names.filter_map(|name| self.lookup(&target.namespace, name));
        sources.any(|row| row.state() == QueueState::Deleting && row.settings.dead_letter_uid == target.uid)
    }

    /// Whether messages that are on their way to this uid can still arrive, as far as this copy knows.
    #[must_use]
    pub fn takes_transfers(&self, target: QueueUid) -> bool {
        !self.is_deleted(target) || self.queue(target).is_some_and(|row| self.awaits_dead_letters(row))
    }

    /// A digest that changes whenever [`Self::namesakes`] does.
    #[must_use]
    pub fn namesakes_digest(&self) -> u64 {
        self.namesakes_digest
    }

    /// Updates the rows that follow the name of `target`, after that was created or deleted.
    pub(super) fn follow_dead_letter_target(&mut self, target: &QueueEntry) {
        if target.source.is_some() || target.settings.parts != 0 || self.dead_letter_names.is_empty() {
            return;
        }
        let key = |uid| (target.namespace.clone(), target.name.clone(), uid);
        let keys = self.dead_letter_names.range(key(0)..=key(QueueUid::MAX));
        let uids: Vec<QueueUid> = keys.map(|(.., uid)| *uid).collect();
        for uid in uids {
            self.set_dead_letter_target(uid, target.uid);
        }
    }

    pub(super) fn set_dead_letter_target(&mut self, source: QueueUid, target: QueueUid) {
        let is_deleted = self.is_deleted(target);
        self.change_own_settings(source, |settings| {
            settings.dead_letter_uid = target;
            settings.dead_letter_deleted = is_deleted;
        });
    }

    /// Deletes the dead-letter target of a deleted queue or subscription, if it is named after that.
    pub(super) fn delete_own_dead_letter_queue(&mut self, source: &QueueEntry) {
        let is_own = source.settings.dead_letter.strip_suffix(OWN_DEAD_LETTER_SUFFIX) == Some(&source.name);
        if !is_own {
            return;
        }
        // The queues that an owner owns must never outlive it.
        let target = self.queue(source.settings.dead_letter_uid).filter(|target| {
            target.is_own_dead_letter_queue()
                && !target.is_deleted()
                && self.owned_by(target).next().is_none()
        });
        if let Some(target) = target {
            let row = QueueEntry { state: QueueState::Deleting.into(), ..target.clone() };
            self.put_queue(row.clone());
            self.follow_dead_letter_target(&row);
            self.follow_forward_target(&row.namespace, &row.name);
        }
    }

    /// The own settings of a queue or subscription, with the uids of its targets: see
    /// [`Self::with_dead_letter_uid`].
    pub(super) fn with_dead_letter(
        &self,
        (namespace, name, topic): (&str, &str, Option<QueueUid>),
        settings: QueueSettings,
        before: Option<&QueueSettings>,
    ) -> Result<QueueSettings, Rejection> {
        let mut settings = self.with_dead_letter_uid(namespace, settings, before)?;
        self.check_target_has_no_parts(namespace, &settings.forward_to, "forward_to")?;
        settings.forward_to_uid = self.forward_target(namespace, &settings.forward_to);
        let follows_name = settings.targets_by_name || (topic.is_some() && is_standalone_name(name));
        if follows_name && settings.dead_letter_uid != 0 {
            settings.dead_letter_deleted = self.is_deleted(settings.dead_letter_uid);
        }
        let invalid = |text: &str| Err(Rejection::Invalid(text.to_owned()));
        if settings.dead_letter == name {
            return invalid("dead letters cannot go to the queue that they come from");
        }
        if topic == Some(settings.dead_letter_uid) {
            return invalid(
                "dead letters cannot go to the subscription's own topic: all others would get them again",
            );
        }
        Ok(settings)
    }

    /// The settings of a queue or policy, with the uid of the dead-letter target. `before` are those in
    /// force: a target that was deleted since stays as it was, so that other settings can be changed.
    pub(super) fn with_dead_letter_uid(
        &self,
        namespace: &str,
        settings: QueueSettings,
        before: Option<&QueueSettings>,
    ) -> Result<QueueSettings, Rejection> {
        let wanted = settings.dead_letter.as_str();
        if wanted.is_empty() {
            return Ok(QueueSettings { dead_letter_uid: 0, ..settings });
        }
        let before = before.filter(|before| before.dead_letter == wanted);
        if before.is_none() {
            self.check_target_has_no_parts(namespace, wanted, "dead_letter")?;
        }
        // A partitioned queue that has taken the name of a deleted target does not take its place.
        let target = self.lookup(namespace, wanted).filter(|target| {
            matches!(target.kind(), QueueKind::Queue | QueueKind::Topic)
                && !target.is_deleted()
                && target.settings.parts == 0
        });
        match target.map(|target| target.uid).or(before.map(|before| before.dead_letter_uid)) {
            Some(uid) => Ok(QueueSettings { dead_letter_uid: uid, ..settings }),
            None => Err(Rejection::Invalid(format!(
                "dead letters go to a queue or a topic of the same namespace: {wanted:?} is none, create it first"
            ))),
        }
    }
}
