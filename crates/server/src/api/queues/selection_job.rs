//! `Queues.Sift`: deletes, moves or redrives the messages that match a selection and are not in flight, a
//! page at a time.
//!
//! The leader finds the messages, and gives the state machine a list of their sequences. A message that was
//! leased meanwhile is skipped. A call changes only messages that it has scanned. So a caller that retries a
//! call, or continues where it ended, changes nothing twice, even after a change of leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use phalanx_levels::Feature;
use phalanx_proto::{parts, v1};
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{CommandKind, DeleteMessages, MoveMessages, QueueKind, Redrive};
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::PeekedMessage;
use phalanx_state_machine::recogniser::redrive_leaves_deferred;
use phalanx_state_machine::reply::{ParkReason, Reply};
use tonic::{Code, Status};

use super::end_leases;
use super::selection::Matcher;
use crate::api::admin_call::{AdminCall, submit};
use crate::api::messages::limits::PEEK_MESSAGES_MAX;
use crate::api::messages::{pull_waiting, topic_of};
use crate::auth::authorize::Action;
use crate::leader_tasks::dead_letter_headers;
use crate::replica::Replica;
use crate::routing::catalog_reader::check_supported;
use crate::routing::router::{self, LocalQueue};
use crate::status::{self, Reason};

impl AdminCall<'_, v1::SiftRequest> {
    /// Scans a page of messages on the leader of the queue's shard, and applies the action to those that
    /// match.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`; `QUEUE_NOT_FOUND` for a target that does not exist; `UNAVAILABLE` when a body
    /// could not be read back.
    pub(in crate::api) async fn run_page(
        &self,
        replica: &Arc<Replica>,
        entry: &QueueEntry,
    ) -> Result<v1::SiftResponse, Status> {
        let action = v1::SiftAction::try_from(self.request.action);
        let action = action.map_err(|_| status::invalid("action", "is not known to this node"))?;
        if action == v1::SiftAction::CheckMove {
            self.find_target(&self.request.target, entry).await?;
            return Ok(v1::SiftResponse::default());
        }
        let parked =
            self.request.parked || action == v1::SiftAction::Redrive || self.moves_only_parked(entry);
        let matcher = Matcher::new(&self.request.group, parked, self.request.selection.as_ref())?;
        let to_origin = action == v1::SiftAction::Move && self.request.target.is_empty();
        let count_max = match self.request.max_messages {
            0 => PEEK_MESSAGES_MAX,
            count => count.min(PEEK_MESSAGES_MAX),
        } as usize;
        let from = self.request.from_sequence;
        let end_token = end_leases::end_token(replica, entry.uid, &self.request);
        let mut matched = matcher.page(replica, entry.uid, from, count_max, to_origin).await?;
        let end = Some(self.request.end_sequence).filter(|end| *end != 0).unwrap_or(Sequence::MAX);
        matched.messages.retain(|(_, seen)| seen.sequence < end && !self.spares(replica, entry, seen));
        let mut answer = v1::SiftResponse {
            looked_at: matched.scanned.len() as u64,
            chosen: matched.messages.len() as u64,
            next_sequence: matched.next.filter(|next| *next < end).unwrap_or(0),
            end_token,
            ..v1::SiftResponse::default()
        };
        let sequences = |messages: &[(v1::Message, PeekedMessage)]| -> Vec<Sequence> {
            messages.iter().map(|(_, seen)| seen.sequence).collect()
        };
        let uid = entry.uid;
        let sequences = sequences(&matched.messages);
        match action {
            _ if sequences.is_empty() => {}
            v1::SiftAction::Count | v1::SiftAction::CheckMove => {}
            v1::SiftAction::Delete => {
                let delete = CommandKind::DeleteMessages(DeleteMessages { uid, sequences, end_reason: 0 });
                self.run_command(replica, delete, &mut answer).await?;
            }
            v1::SiftAction::EndLease => {
                Box::pin(end_leases::run(replica, entry, &sequences, self.deadline, &mut answer)).await?;
            }
            v1::SiftAction::Redrive => {
                self.run_command(replica, CommandKind::Redrive(Redrive { uid, sequences }), &mut answer)
                    .await?;
            }
            v1::SiftAction::Move => {
                if !parked && check_supported(self.state, Feature::SubscriptionMoves, "").is_ok() {
                    pull_waiting(&LocalQueue::of_entry(replica, entry), self.deadline).await?;
                }
                let by_target = if to_origin {
                    group_by_origin(&matched.messages)
                } else {
                    BTreeMap::from([(self.request.target.clone(), sequences)])
                };
                for (name, sequences) in by_target {
                    let Some(target) = self.resolve_target(&name, entry, to_origin).await? else {
                        answer.homeless += sequences.len() as u64;
                        continue;
                    };
                    self.move_to(replica, uid, &target, sequences, &mut answer).await?;
                }
            }
        }
        Ok(answer)
    }

    /// Whether a redrive skips this deferred message, which its application will request by sequence.
    fn spares(&self, replica: &Replica, entry: &QueueEntry, seen: &PeekedMessage) -> bool {
        self.request.action() == v1::SiftAction::Redrive
            && seen.park_reason == ParkReason::Deferred
            && self.request.selection.as_ref().is_none_or(|which| which.sequences.is_empty())
            && redrive_leaves_deferred(entry.traits(), replica.group.read(|machine| machine.level()))
    }

    /// Whether a move from a subscription takes only parked messages. It takes others only if it sends them
    /// back, or names their state or sequences, because applications clear away parked messages with a move
    /// that names nothing.
    fn moves_only_parked(&self, entry: &QueueEntry) -> bool {
        let selection = self.request.selection.as_ref();
        entry.kind() == QueueKind::Subscription
            && self.request.action() == v1::SiftAction::Move
            && !self.request.target.is_empty()
            && selection.is_none_or(|which| which.state == 0 && which.sequences.is_empty())
    }

    async fn move_to(
        &self,
        replica: &Replica,
        uid: QueueUid,
        target: &QueueEntry,
        sequences: Vec<Sequence>,
        answer: &mut v1::SiftResponse,
    ) -> Result<(), Status> {
        let by_uid = match target.is_partitioned() {
            true => group_by_part(replica, uid, target, sequences).await?,
            false => BTreeMap::from([(target.uid, sequences)]),
        };
        for (target, sequences) in by_uid {
            let command = CommandKind::MoveMessages(MoveMessages { uid, target, sequences });
            self.run_command(replica, command, answer).await?;
        }
        Ok(())
    }

    async fn run_command(
        &self,
        replica: &Replica,
        kind: CommandKind,
        answer: &mut v1::SiftResponse,
    ) -> Result<(), Status> {
        match submit(replica, self.deadline, kind).await? {
            Reply::Deleted { removed: done, leased } | Reply::Moved { moved: done, leased } => {
                answer.done += done.len() as u64;
                answer.leased += leased.len() as u64;
            }
            Reply::Redriven { count, .. } => answer.done += count,
            other => return Err(status::unexpected_reply(other)),
        }
        Ok(())
    }

    /// Resolves the queue to which messages are moved. `None` if they should return to their origin, and that
    /// is gone or accepts no messages.
    async fn resolve_target(
        &self,
        name: &str,
        from: &QueueEntry,
        to_origin: bool,
    ) -> Result<Option<QueueEntry>, Status> {
        if name.is_empty() {
            return Ok(None);
        }
        let is_lasting = |error: &Status| {
            [Reason::QueueNotFound, Reason::Unsupported]
                .into_iter()
                .any(|reason| status::has_reason(error, reason))
                || error.code() == Code::InvalidArgument
        };
        match self.find_target(name, from).await {
            Err(error) if to_origin && is_lasting(&error) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn find_target(&self, name: &str, from: &QueueEntry) -> Result<QueueEntry, Status> {
        let found = router::find_queue_at_leader(self.state, &self.namespace, name).await;
        if let Ok(entry) = &found
            && entry.kind() == QueueKind::Subscription
        {
            self.admit_subscription(entry).await?;
        } else {
            self.admit_send_to(name)?;
        }
        let entry = found?;
        if entry.part().is_some() {
            return Err(status::invalid("target", "is a part: name its partitioned queue"));
        }
        let is_own = from.part().is_some_and(|part| part.whole == name);
        if is_own || entry.uid == from.uid || entry.kind() == QueueKind::Binding {
            return Err(status::invalid("target", "must be another queue, a topic or a subscription"));
        }
        Ok(entry)
    }

    /// Authorizes a move to a subscription. Its topic stores the messages, so the caller must be allowed to
    /// publish to it.
    async fn admit_subscription(&self, entry: &QueueEntry) -> Result<(), Status> {
        let (namespace, name) = topic_of(entry);
        if name.is_empty() {
            self.admit_send_to(&entry.name)?;
            return Err(status::invalid("target", "is a subscription whose topic was deleted"));
        }
        self.admit_also(Action::Send, namespace, name)?;
        check_supported(self.state, Feature::SubscriptionMoves, "a move to a subscription")?;
        if router::find_queue_at_leader(self.state, namespace, name).await?.settings.compact {
            return Err(status::invalid("target", "is a subscription of a compacted topic"));
        }
        Ok(())
    }
}

/// Groups messages by the queue whose dead letters they are. The others have the empty name.
fn group_by_origin(messages: &[(v1::Message, PeekedMessage)]) -> BTreeMap<String, Vec<Sequence>> {
    let mut by_origin: BTreeMap<String, Vec<Sequence>> = BTreeMap::new();
    for (message, seen) in messages {
        let origin = message.headers.get(dead_letter_headers::QUEUE);
        let origin = origin.map(|name| String::from_utf8_lossy(name).into_owned()).unwrap_or_default();
        by_origin.entry(origin).or_default().push(seen.sequence);
    }
    by_origin
}

/// Groups messages of the queue `uid` by the uid of the part of `target` that has their ordering group.
async fn group_by_part(
    replica: &Replica,
    uid: QueueUid,
    target: &QueueEntry,
    sequences: Vec<Sequence>,
) -> Result<BTreeMap<QueueUid, Vec<Sequence>>, Status> {
    let count = target.settings.parts;
    let selection = v1::Selection { sequences, ..v1::Selection::default() };
    let any_group = bytes::Bytes::new();
    let matcher = Matcher::new(&any_group, false, Some(&selection))?;
    let mut by_part: BTreeMap<QueueUid, Vec<Sequence>> = BTreeMap::new();
    let mut next = Some(0);
    while let Some(from) = next {
        let page = matcher.page(replica, uid, from, PEEK_MESSAGES_MAX as usize, true).await?;
        for (message, seen) in &page.messages {
            let number = parts::of_message(&message.group, &message.deduplication_id, count);
            let number = number.map_or(1 + seen.sequence % u64::from(count), u64::from);
            by_part.entry(target.uid + number).or_default().push(seen.sequence);
        }
        next = page.next;
    }
    Ok(by_part)
}
