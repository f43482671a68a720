//! Changes of the catalog that clients request. The response is sent once the queues' shards have applied
//! them.

use std::sync::Arc;
use std::time::Duration;

use phalanx_proto::any_message::UnaryMessage;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::records::RecordSelection;
use phalanx_state_machine::catalog::{Catalog, Draining, QueueEntry, QueueState};
use phalanx_state_machine::command::{
    Annotations, Command, CommandKind, DeleteQueue, QueueKind, UpdateQueue,
};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::recogniser::OWN_DEAD_LETTER_SUFFIX;
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::{Response, Status};

use super::{AdminCall, known_levels, lifetime, new_topic, warn_of_cleared};
use crate::api::names;
use crate::api::retry::time_left;
use crate::auth::guards;
use crate::convert;
use crate::net::forward::CallKind;
use crate::replica::Replica;
use crate::routing::catalog_reader;
use crate::status::{self, Reason};

/// How stale a gateway's routing table can be: 20 ms, plus a margin for clock drift.
const ROUTING_STALENESS_MAX: Duration = Duration::from_millis(21);
/// How long a deletion waits for messages that are on their way out. After that they arrive in the
/// background.
const DRAINING_WAIT_MAX: Duration = Duration::from_secs(3);

impl<Q: UnaryMessage> AdminCall<'_, Q> {
    /// Creates, changes or deletes a queue, topic, subscription or binding. `answer` gets its row.
    pub(in crate::api) async fn change_catalog<A: UnaryMessage>(
        &self,
        command: CommandKind,
        answer: fn(&QueueEntry) -> A,
    ) -> Result<Response<A>, Status> {
        if matches!(command, CommandKind::CreateAnnotated(_) | CommandKind::UpdateAnnotated(_)) {
            // A leader that does not know annotations would ignore them in the request.
            catalog_reader::check_annotations_level(self.state)?;
        }
        let serve = |replica: Arc<Replica>| {
            let command = command.clone();
            async move {
                let is_creation =
                    matches!(command, CommandKind::CreateQueue(_) | CommandKind::CreateAnnotated(_));
                let last_uid =
                    replica.group.read(|machine| machine.catalog_state().map_or(0, Catalog::last_uid));
                let row = change(&replica, self.deadline, command).await?;
                if is_creation && row.uid <= last_uid {
                    lifetime::redeclare(self.state, &replica, &row, self.deadline).await?;
                }
                Ok(answer(&row))
            }
        };
        self.at_catalog(CallKind::Write, serve).await
    }

    /// Replaces the settings of a queue, topic or subscription, except those that the sender does not know.
    pub(in crate::api) async fn update<A: UnaryMessage>(
        &self,
        update: UpdateQueue,
        annotations: Option<&v1::Annotations>,
        known: Option<v1::KnownSettings>,
        answer: fn(&QueueEntry) -> A,
    ) -> Result<Response<A>, Status> {
        if super::known_settings::knows_all_settings(known) {
            return self.change_catalog(convert::update_command(update, annotations.cloned()), answer).await;
        }
        if annotations.is_some() {
            catalog_reader::check_annotations_level(self.state)?;
        }
        let update = &update;
        let serve = |replica: Arc<Replica>| async move {
            update_known(&replica, self.deadline, update, annotations, known).await.map(|row| answer(&row))
        };
        self.at_catalog(CallKind::Write, serve).await
    }

    /// Deletes a queue, topic, subscription or binding. `uid` 0: whichever has the name.
    pub(in crate::api) async fn delete<A: UnaryMessage + Default>(
        &self,
        kind: QueueKind,
        name: &str,
        uid: QueueUid,
    ) -> Result<Response<A>, Status> {
        if self.caller.is_guarded {
            let lookup =
                catalog_reader::find_entry(self.state, &self.namespace, name, time_left(self.deadline));
            if let Some(entry) = Box::pin(lookup).await? {
                guards::check_deletion(&entry)?;
            }
        }
        let namespace = self.namespace.clone();
        let name = name.to_owned();
        let delete = DeleteQueue { namespace, name, kind: kind.into(), uid };
        self.change_catalog(CommandKind::DeleteQueue(delete), |_| A::default()).await
    }
}

/// Updates by read-modify-write with a version check, so that no concurrent change of the other settings is
/// undone.
async fn update_known(
    replica: &Replica,
    deadline: Instant,
    update: &UpdateQueue,
    annotations: Option<&v1::Annotations>,
    known: Option<v1::KnownSettings>,
) -> Result<QueueEntry, Status> {
    let entries: Option<Annotations> = annotations.map(|all| all.entries.clone().into_iter().collect());
    wait_founded(replica, deadline).await?;
    while Instant::now() < deadline {
        catalog_reader::linearize(replica, time_left(deadline)).await?;
        let completed = replica.group.read(|machine| {
            let catalog = machine.catalog_state()?;
            let row = catalog.lookup(&update.namespace, &update.name)?;
            let completion = catalog.complete_update(row, update, entries.as_ref(), known_levels(known));
            let pinned = UpdateQueue {
                if_version: if update.if_version == 0 { row.version } else { update.if_version },
                uid: if update.uid == 0 { row.uid } else { update.uid },
                ..update.clone()
            };
            Some((pinned, completion))
        });
        let (pinned, completion) =
            completed.ok_or_else(|| status::queue_not_found(&update.namespace, &update.name))?;
        let (settings, cleared) = completion.map_err(|why| status::invalid("settings", why))?;
        let completed = UpdateQueue { settings, ..pinned };
        warn_of_cleared(&update.namespace, &update.name, false, &cleared);
        match change(replica, deadline, convert::update_command(completed, annotations.cloned())).await {
            Err(error) if update.if_version == 0 && status::has_reason(&error, Reason::VersionMismatch) => {}
            outcome => return outcome,
        }
    }
    Err(status::unavailable("these settings are being changed concurrently; retry"))
}

pub(super) async fn change(
    replica: &Replica,
    deadline: Instant,
    command: CommandKind,
) -> Result<QueueEntry, Status> {
    let is_deletion = matches!(command, CommandKind::DeleteQueue(_));
    wait_founded(replica, deadline).await?;
    if let CommandKind::DeleteQueue(delete) = &command {
        check_not_needed(replica, deadline, delete).await?;
    }
    let subscribed = new_topic::subscribed_by(&command);
    // The subscription must not exist earlier, because other clients could find it and rely on it.
    if let Some((namespace, topic)) = &subscribed {
        // A new leader may not have applied the topic's creation yet.
        catalog_reader::linearize(replica, time_left(deadline)).await?;
        new_topic::wait_for_publishers(replica, namespace, topic).await;
    }
    let row = match submit(replica, deadline, command).await? {
        Reply::Queue(row) => *row,
        other => return Err(status::unexpected_reply(other)),
    };
    let row = if is_deletion {
        wait_deleted(replica, deadline, &row).await.map(|()| row)?
    } else {
        wait_changed(replica, deadline, &row).await?.unwrap_or(row)
    };
    if is_deletion && has_records(replica, &row.namespace) {
        // Records can describe routes to the queue, and the caller's next send may arrive at any gateway.
        tokio::time::sleep(ROUTING_STALENESS_MAX).await;
    }
    // The topic may have been created during this call.
    if let Some((namespace, topic)) = &subscribed {
        new_topic::wait_for_publishers(replica, namespace, topic).await;
    }
    if is_deletion {
        new_topic::wait_if_tree(&row).await;
    } else {
        new_topic::wait_if_retaining(replica, &row).await;
    }
    Ok(row)
}

/// Waits until the shards have applied a creation or an update. Returns the row, unless a later call has
/// deleted it.
async fn wait_changed(
    replica: &Replica,
    deadline: Instant,
    row: &QueueEntry,
) -> Result<Option<QueueEntry>, Status> {
    let late = format!(
        "the change of {:?} is in the catalog, but its shard has not applied it in time: it will",
        row.name
    );
    let is_behind = |part: &QueueEntry| {
        !part.is_draining() && (part.state() != QueueState::Live || part.confirmed_version < part.version)
    };
    let applied = wait_applied(replica, deadline, late, |catalog| match catalog.queue(row.uid) {
        _ if catalog.parts_of(row).any(is_behind) => None,
        Some(now) if !now.is_draining() => is_confirmed(now, row).then(|| Some(now.clone())),
        _ => Some(None),
    });
    applied.await
}

/// Waits until the name is free, and then for at most [`DRAINING_WAIT_MAX`] until the messages that were on
/// their way out have arrived.
async fn wait_deleted(replica: &Replica, deadline: Instant, row: &QueueEntry) -> Result<(), Status> {
    let late = format!(
        "the deletion of {:?} is in the catalog, but its shard has not applied it in time: it will, after \
         the messages that are on their way out",
        row.name
    );
    let is_done = |catalog: &Catalog, may_stay: fn(&QueueEntry) -> bool| {
        let is_done = match catalog.queue(row.uid) {
            // A deleted topic's log stays while it has standalone subscriptions.
            Some(now) if now.state() != QueueState::Deleting => {
                is_confirmed(now, row)
                    && catalog.subscriptions(now).all(|one| one.is_standalone() || may_stay(one))
            }
            now => now.is_none_or(may_stay),
        };
        (is_done && catalog.parts_of(row).all(may_stay)).then_some(())
    };
    let delivers = |one: &QueueEntry| one.draining() == Draining::Delivers;
    wait_applied(replica, deadline, late, |catalog| is_done(catalog, delivers)).await?;
    let drained = replica.wait_until(|machine| {
        let catalog = machine.catalog_state()?;
        let dead_letter_queue = catalog.queue(row.settings.dead_letter_uid);
        let is_named = dead_letter_queue.is_some_and(|one| catalog.forwards_last_dead_letters(one));
        is_done(catalog, |_| false).filter(|()| !is_named)
    });
    _ = tokio::time::timeout(DRAINING_WAIT_MAX.min(time_left(deadline) / 2), drained).await;
    Ok(())
}

/// Whether the shard has the version of `changed`, or a later one.
fn is_confirmed(now: &QueueEntry, changed: &QueueEntry) -> bool {
    now.confirmed_version >= changed.version && now.state() != QueueState::Creating
}

/// Rejects the deletion of a dead-letter queue that a gateway has created for a queue or subscription which
/// still uses it. Later dead letters would be parked where no client of that gateway looks for them.
pub(super) async fn check_not_needed(
    replica: &Replica,
    deadline: Instant,
    delete: &DeleteQueue,
) -> Result<(), Status> {
    if !delete.name.ends_with(OWN_DEAD_LETTER_SUFFIX) {
        return Ok(());
    }
    catalog_reader::linearize(replica, time_left(deadline)).await?;
    let owner = replica.group.read(|machine| {
        let catalog = machine.catalog_state()?;
        let target = catalog.lookup(&delete.namespace, &delete.name)?;
        let is_guarded = [0, target.uid].contains(&delete.uid) && target.origin().is_needed_by_source;
        catalog.dead_letter_owner(target).filter(|_| is_guarded).map(|owner| owner.name.clone())
    });
    let Some(owner) = owner else { return Ok(()) };
    let why = format!("holds the dead letters of {owner:?}, and is deleted with it: a purge empties it");
    Err(status::invalid("name", why))
}

fn has_records(replica: &Replica, namespace: &str) -> bool {
    let all = RecordSelection { namespace: namespace.to_owned(), ..RecordSelection::default() };
    replica.group.read(|machine| {
        machine.catalog_state().is_some_and(|catalog| catalog.list_records(&all, None).next().is_some())
    })
}

/// Waits for the cluster's first entry, which may not be applied here yet.
pub(in crate::api) async fn wait_founded(replica: &Replica, deadline: Instant) -> Result<(), Status> {
    let founded = replica.wait_until(|machine| machine.catalog_state()?.cluster().map(|_| ()));
    match tokio::time::timeout_at(deadline, founded).await {
        Ok(Some(())) => Ok(()),
        Ok(None) | Err(_) => Err(status::unavailable("the cluster is being founded")),
    }
}

/// Applies a command on this leader, unless it creates something under a name that is not allowed.
pub(in crate::api) async fn submit(
    replica: &Replica,
    deadline: Instant,
    command: CommandKind,
) -> Result<Reply, Status> {
    names::check_new_names(replica, deadline, &command).await?;
    Ok(replica.batcher.submit_within(Command::from(command), time_left(deadline)).await?)
}

/// Waits until the shards have applied a change that is in the catalog: until `find` returns something.
/// `late` is the error text when they have not done so by the deadline.
pub(in crate::api) async fn wait_applied<R>(
    replica: &Replica,
    deadline: Instant,
    late: impl Into<String>,
    mut find: impl FnMut(&Catalog) -> Option<R>,
) -> Result<R, Status> {
    let applied = replica.wait_until(|machine| find(machine.catalog_state()?));
    match tokio::time::timeout_at(deadline, applied).await {
        Ok(Some(found)) => Ok(found),
        Ok(None) => Err(status::outcome_unknown("the node is stopping")),
        Err(_) => Err(status::outcome_unknown(late)),
    }
}
