//! `CreateQueue`: adds a row in the state `creating`, and places the queue on the least loaded shard.

use phalanx_levels::Feature;

use super::annotations::check_same_annotations;
use super::policies::ResolvedSettings;
use super::{Catalog, QueueEntry, QueueState, TopicName, names, settings};
use crate::command::{Annotations, CreateQueue, QueueKind, QueueSettings, Source};
use crate::ids::{RaftGroupId, TimestampMs};
use crate::reply::{Rejection, Reply};

impl Catalog {
    /// Creates the queue. If one with this name and the same settings exists, the reply is its row, so a
    /// caller that lost the reply can retry. Annotations are compared only if the caller names some.
    pub(super) fn create_queue(
        &mut self,
        now_ms: TimestampMs,
        command: &CreateQueue,
        annotations: &Annotations,
    ) -> Result<Reply, Rejection> {
        check_command(command)?;
        self.check_expiry_level(&command.settings)?;
        self.check_parts_are_free(command)?;
        let (topic, source) = match command.kind() {
            QueueKind::Subscription | QueueKind::Binding => {
                self.source_of(command).map(|(topic, source)| (Some(topic), Some(source)))?
            }
            QueueKind::Queue | QueueKind::Topic => (None, None),
        };
        let known = self.lookup(&command.namespace, &command.name);
        let owner = self.owner_for(command, known)?;
        let neighbour = match self.neighbour_of(command) {
            // The neighbour may have been deleted since the first attempt, and a retry must still succeed.
            Err(Rejection::Invalid(_))
                if known.is_some() && Feature::TransactionResults.is_in(self.level()) =>
            {
                None
            }
            neighbour => neighbour?.cloned(),
        };
        let own = self.with_dead_letter(
            (&command.namespace, &command.name, topic.as_ref().map(|topic| topic.uid)),
            command.settings.clone(),
            known.map(|entry| &entry.settings),
        )?;
        let ranked = self.policies_for(command.kind(), &command.namespace);
        let ResolvedSettings { settings, own_settings: own, policies } = ranked.resolve(&command.name, &own);
        settings::check_kind(command.kind(), &settings).map_err(Rejection::Invalid)?;
        // A migration would leave behind a queue that its shard does not know yet.
        let host = topic.as_ref().or(neighbour.as_ref());
        if known.is_none() && host.is_some_and(|host| self.is_closed(host.colocation_uid())) {
            return Err(Rejection::Moved);
        }
        if let Some(entry) = known {
            let settings = self.with_added(entry, settings);
            check_existing(entry, command, neighbour.as_ref(), &settings, source.as_ref())?;
            check_same_annotations(entry, &self.with_added_list(entry, annotations))?;
            let entry = entry.clone();
            return match neighbour {
                Some(neighbour) => self.colocate(entry, neighbour.colocation_uid()),
                None => Ok(Reply::Queue(Box::new(entry))),
            };
        }
        let entry = QueueEntry {
            namespace: command.namespace.clone(),
            name: command.name.clone(),
            group: self.shard_for_new(host)?,
            version: 1,
            confirmed_version: 0,
            state: QueueState::Creating.into(),
            settings,
            created_ms: now_ms,
            kind: command.kind,
            source,
            start: command.start.clone(),
            target: if command.kind() == QueueKind::Binding { command.target.clone() } else { String::new() },
            own_settings: own,
            policies,
            annotations: annotations.clone(),
            colocated_with: self.colocation_for_new(&command.name, neighbour.as_ref()),
            owner,
            is_balanced: topic.is_none() && self.balances_new(neighbour.as_ref()),
            topic: topic
                .filter(|_| self.creates_standalone(command))
                .map(|topic| Box::new(TopicName { namespace: topic.namespace, name: topic.name })),
            declaration: command.declaration.clone().filter(|_| Feature::Declarations.is_in(self.level())),
            ..QueueEntry::default()
        };
        self.add_queue(entry)
    }

    /// Gives a new row its uid, and adds it.
    fn add_queue(&mut self, mut entry: QueueEntry) -> Result<Reply, Rejection> {
        if Feature::Declarations.is_in(self.level()) {
            self.check_name_is_free(&entry)?;
            entry.stands_in_for_partition = self.would_stand_in_for_partition(&entry);
        }
        self.check_quota(&entry.namespace, std::slice::from_ref(&entry))?;
        if entry.is_partitioned() {
            self.check_inherits_no_binding(&entry)?;
            return self.create_partitioned(entry);
        }
        entry.uid = self.assign_uid(&entry.name);
        self.put_queue(entry.clone());
        self.outdate_move_of(entry.colocated_with);
        self.follow_dead_letter_target(&entry);
        self.follow_forward_target(&entry.namespace, &entry.name);
        Ok(Reply::Queue(Box::new(entry)))
    }

    /// The queue or topic that a new one is to share a shard with. In place of a subscription it is its
    /// topic.
    fn neighbour_of(&self, command: &CreateQueue) -> Result<Option<&QueueEntry>, Rejection> {
        let name = command.colocate_with.as_str();
        if name.is_empty() {
            return Ok(None);
        }
        if matches!(command.kind(), QueueKind::Subscription | QueueKind::Binding) {
            return Err(Rejection::Invalid("a subscription or binding is on its topic's shard".into()));
        }
        let neighbour = self.lookup(&command.namespace, name);
        match neighbour.filter(|neighbour| neighbour.state() != QueueState::Deleting) {
            Some(neighbour) => {
                let topic = neighbour.source.as_ref().and_then(|source| self.queue(source.topic));
                Ok(topic.or(Some(neighbour)))
            }
            None => {
                Err(Rejection::Invalid(format!("there is no queue or topic {name:?} to share a shard with")))
            }
        }
    }

    /// The shard for one more queue: that of `host`, if it must share one.
    fn shard_for_new(&self, host: Option<&QueueEntry>) -> Result<RaftGroupId, Rejection> {
        self.check_queue_count(1)?;
        let group = host.map(|host| host.group).or_else(|| self.least_loaded_shard());
        group.ok_or_else(|| Rejection::Invalid("the cluster has no shards yet: bootstrap it first".into()))
    }
}

/// Validates the command, without looking at the catalog.
fn check_command(command: &CreateQueue) -> Result<(), Rejection> {
    if QueueKind::try_from(command.kind).is_err() {
        return Err(Rejection::Unsupported);
    }
    names::check("namespace", &command.namespace).map_err(Rejection::Invalid)?;
    names::check("queue name", &command.name).map_err(Rejection::Invalid)?;
    settings::check_kind(command.kind(), &command.settings).map_err(Rejection::Invalid)?;
    settings::check_start(command.kind(), command.start.as_ref()).map_err(Rejection::Invalid)
}

/// Checks that the queue which has the name is the one that is asked for.
fn check_existing(
    entry: &QueueEntry,
    command: &CreateQueue,
    neighbour: Option<&QueueEntry>,
    settings: &QueueSettings,
    source: Option<&Source>,
) -> Result<(), Rejection> {
    match entry.state() {
        QueueState::Deleting => Err(Rejection::AlreadyExists(format!(
            "queue {:?} is being deleted: create it again when the deletion has finished",
            entry.name
        ))),
        _ if entry.kind != command.kind => Err(Rejection::AlreadyExists(format!(
            "{:?} is the name of a {}",
            entry.name,
            entry.kind().noun()
        ))),
        _ if neighbour.is_some_and(|neighbour| neighbour.group != entry.group) => {
            Err(Rejection::AlreadyExists(format!(
                "{:?} exists on another shard than {:?}: `phalanx cluster move-queue` moves it",
                entry.name, command.colocate_with
            )))
        }
        _ if entry.settings == *settings && entry.source.as_ref() == source => Ok(()),
        _ if feeds_deleted_target(entry, source, &command.target) => Err(Rejection::AlreadyExists(format!(
            "binding {:?} feeds another {:?}, which was deleted: delete the binding and create it again",
            entry.name, entry.target
        ))),
        _ => Err(Rejection::AlreadyExists(format!(
            "queue {:?} exists with other settings (version {}): update it, or choose another name",
            entry.name, entry.version
        ))),
    }
}

/// Whether the binding feeds an earlier queue of that name, which was deleted.
fn feeds_deleted_target(entry: &QueueEntry, source: Option<&Source>, target: &str) -> bool {
    let uid = |source: Option<&Source>| source.map_or(0, |source| source.target);
    !target.is_empty() && entry.target == target && uid(entry.source.as_ref()) != uid(source)
}
