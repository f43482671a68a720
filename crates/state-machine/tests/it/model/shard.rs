//! The naive shard: queues by uid, and the check of one whole entry.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::Feature;
use phalanx_state_machine::command::{CommandKind, QueueKind, Transfer};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::machine::{ConsumerInfo, Machine, PeekQuery, QueueInfo};
use phalanx_state_machine::reply::{Applied, Effect, Rejection, Reply};
use phalanx_state_machine::rows::PastDelivery;

use super::queue::{Check, PastAttempt, Queue, Stream, ensure};
use super::time::Effects;

#[derive(Clone, Debug, Default)]
pub struct Shard {
    pub now_ms: u64,
    /// The feature level.
    pub level: u32,
    /// The memory for each kind of ids that the entry names.
    pub memory_bytes_max: u64,
    pub term: u64,
    pub queues: BTreeMap<u64, Queue>,
    pub dropped: BTreeSet<u64>,
    /// Transfers that were applied, and may be repeated.
    pub past_transfers: Vec<Transfer>,
}

/// The queue that a data command names.
pub fn uid_of(kind: &CommandKind) -> Option<u64> {
    match kind {
        CommandKind::PutQueue(command) => Some(command.uid),
        CommandKind::DropQueue(command) => Some(command.uid),
        CommandKind::Purge(command) => Some(command.uid),
        CommandKind::Send(command) => Some(command.uid),
        CommandKind::Receive(command) => Some(command.uid),
        CommandKind::Attach(command) => Some(command.uid),
        CommandKind::Detach(command) => Some(command.uid),
        CommandKind::SetWindow(command) => Some(command.uid),
        CommandKind::Settle(command) => Some(command.uid),
        CommandKind::DeleteMessages(command) => Some(command.uid),
        CommandKind::Redrive(command) => Some(command.uid),
        CommandKind::Transaction(command) => Some(command.uid),
        CommandKind::ParkUndeliverable(command) => Some(command.uid),
        _ => None,
    }
}

fn uid_of_effect(effect: &Effect) -> u64 {
    match effect {
        Effect::Deliver { uid, .. }
        | Effect::LeaseEnded { uid, .. }
        | Effect::Detached { uid, .. }
        | Effect::HoldEnded { uid, .. }
        | Effect::Drained { uid, .. }
        | Effect::Ready { uid }
        | Effect::GroupReady { uid, .. }
        | Effect::Selecting { uid }
        | Effect::Published { uid }
        | Effect::QueueMoved { uid }
        | Effect::QueueGone { uid } => *uid,
    }
}

impl Shard {
    /// Checks everything that one entry did. With `has_more`, it had a command in addition to `kinds`.
    pub fn apply(&mut self, now_ms: u64, kinds: &[CommandKind], has_more: bool, applied: &Applied) -> Check {
        ensure!(applied.replies.len() == kinds.len(), "{} replies", applied.replies.len());
        let last_ms = self.now_ms;
        // A leader proposes its `TermStart` alone.
        let is_election =
            !has_more && matches!(kinds, [CommandKind::TermStart(start)] if start.term > self.term);
        self.now_ms = self.now_ms.max(now_ms);
        let (mut ready, mut called) = (BTreeSet::new(), BTreeSet::new());
        let mut effects: BTreeMap<u64, Effects> = BTreeMap::new();
        for effect in &applied.effects {
            let uid = uid_of_effect(effect);
            match effect {
                Effect::Ready { .. } => _ = ready.insert(uid),
                Effect::GroupReady { consumer, .. } => _ = called.insert((uid, *consumer)),
                _ => effects.entry(uid).or_default().push_back(effect.clone()),
            }
        }
        let before: BTreeMap<u64, BTreeSet<u64>> =
            self.queues.iter().map(|(uid, queue)| (*uid, offers(queue))).collect();
        let own_before: BTreeSet<(u64, Id128)> = self.reserved_offers();
        for (uid, queue) in &mut self.queues {
            queue.level = self.level;
            queue.memory_bytes_max = self.memory_bytes_max;
            let effects = effects.entry(*uid).or_default();
            if is_election && Feature::Presence.is_in(self.level) {
                queue.after_election(last_ms, self.now_ms, effects)?;
            }
            queue.sweep(self.now_ms, effects).map_err(|why| format!("time in queue {uid}: {why}"))?;
        }
        for (kind, reply) in kinds.iter().zip(&applied.replies) {
            self.command(kind, reply, &mut effects).map_err(|why| format!("{kind:?}: {why}"))?;
        }
        let left: Vec<_> = effects.values().flatten().collect();
        ensure!(left.is_empty(), "effects that nothing explains: {left:?}");
        for (uid, queue) in &self.queues {
            queue.check_order().map_err(|why| format!("queue {uid}: {why}"))?;
            let after = offers(queue);
            let fresh = before.get(uid).map_or(!after.is_empty(), |before| !after.is_subset(before));
            ensure!(
                !fresh || ready.contains(uid),
                "nobody was told that queue {uid} has messages: {after:?}"
            );
            ensure!(!ready.contains(uid) || !after.is_empty(), "queue {uid} is said to have messages");
        }
        let own = self.reserved_offers();
        let untold: Vec<_> =
            own.iter().filter(|who| !own_before.contains(who) && !called.contains(who)).collect();
        ensure!(untold.is_empty(), "the next of a group is ready and its holder was not told: {untold:?}");
        ensure!(called.is_subset(&own), "told that the next of a group is ready: {called:?}, is for {own:?}");
        Ok(())
    }

    /// Consumers without a stream that may get the next message of a group which they hold.
    fn reserved_offers(&self) -> BTreeSet<(u64, Id128)> {
        let mut own = BTreeSet::new();
        for (uid, queue) in &self.queues {
            let holders = queue.messages.iter().filter_map(|message| queue.offer(message).flatten());
            let alone =
                |who: &Id128| queue.consumer(*who).is_some_and(|known| known.stream != Stream::Attached);
            let alone = |who: &Id128| alone(who) && !queue.is_held_back(*who);
            own.extend(holders.filter(alone).map(|who| (*uid, who)));
        }
        own
    }

    fn command(&mut self, kind: &CommandKind, reply: &Reply, effects: &mut BTreeMap<u64, Effects>) -> Check {
        let now_ms = self.now_ms;
        match kind {
            CommandKind::Tick(_) => ensure!(*reply == Reply::Done, "answered {reply:?}"),
            CommandKind::TermStart(start) => {
                ensure!(*reply == Reply::Done, "answered {reply:?}");
                if start.term > self.term {
                    self.term = start.term;
                    for (uid, queue) in &mut self.queues {
                        queue.term_start(now_ms, effects.entry(*uid).or_default())?;
                    }
                }
            }
            CommandKind::PutQueue(put) if self.dropped.contains(&put.uid) => {
                let refused = matches!(reply, Reply::Done | Reply::Rejected(Rejection::QueueGone));
                ensure!(refused, "a dropped queue was put back: {reply:?}");
            }
            CommandKind::PutQueue(put) => {
                ensure!(*reply == Reply::Done, "answered {reply:?}");
                let queue = self.queues.entry(put.uid).or_insert_with(|| Queue::new(put));
                queue.level = self.level;
                queue.memory_bytes_max = self.memory_bytes_max;
                queue.put(now_ms, put);
            }
            CommandKind::DropQueue(drop) => {
                ensure!(*reply == Reply::Done, "answered {reply:?}");
                self.dropped.insert(drop.uid);
                if self.queues.remove(&drop.uid).is_some() {
                    let told = effects.remove(&drop.uid).unwrap_or_default();
                    ensure!(told.contains(&Effect::QueueGone { uid: drop.uid }), "not told: {told:?}");
                }
            }
            CommandKind::Transfer(transfer) => {
                self.transfer(transfer, reply, effects.entry(transfer.uid).or_default())?;
            }
            _ => {
                let Some(queue) = uid_of(kind).and_then(|uid| self.queues.get_mut(&uid)) else {
                    ensure!(*reply == Reply::Rejected(Rejection::QueueGone), "answered {reply:?}");
                    return Ok(());
                };
                let effects = effects.entry(queue.uid).or_default();
                let sent_before = queue.totals.sent;
                queue.command(now_ms, kind, reply, effects)?;
                queue.assign_after(sent_before, now_ms, effects)?;
                queue.review_wait(now_ms, kind, reply, effects)?;
            }
        }
        Ok(())
    }

    /// Compares all queues with those of the machine.
    pub fn compare(&mut self, machine: &Machine) -> Check {
        let uids: Vec<u64> = machine.queue_uids().collect();
        let expected: Vec<u64> = self.queues.keys().copied().collect();
        ensure!(uids == expected, "queues {uids:?} instead of {expected:?}");
        for (uid, queue) in &mut self.queues {
            queue.learn_numbers(machine).map_err(|why| format!("queue {uid}: {why}"))?;
            let info = machine.queue_info(*uid).ok_or("no info")?;
            queue.compare_books(machine)?;
            same_info(queue, info).map_err(|why| format!("queue {uid}: {why}"))?;
            let (settings, version) = machine.queue_settings(*uid).ok_or("no settings")?;
            ensure!(
                *settings == queue.settings && version == queue.version,
                "settings: {settings:?} {version}"
            );
        }
        let due = self.queues.values().filter_map(Queue::due_ms).min();
        let said = machine.next_due_ms();
        ensure!(due.is_none_or(|due| said.is_some_and(|said| said <= due)), "due at {due:?}, not {said:?}");
        // Messages that returned to a full queue, or could not leave it, are dropped in the next entry.
        let is_behind = |queue: &Queue| {
            queue.is_behind(self.now_ms) || queue.next_evicted().is_some() || queue.has_ready_surplus()
        };
        ensure!(
            said.is_none_or(|said| said > self.now_ms) || self.queues.values().any(is_behind),
            "still due at {said:?} although it was just swept"
        );
        Ok(())
    }
}

impl Queue {
    fn command(&mut self, now_ms: u64, kind: &CommandKind, reply: &Reply, effects: &mut Effects) -> Check {
        match kind {
            CommandKind::Send(send) => self.send(now_ms, send, reply),
            CommandKind::Receive(receive) => self.receive(now_ms, receive, reply),
            CommandKind::Attach(attach) => self.attach(now_ms, attach, reply, effects),
            CommandKind::Detach(detach) => self.detach(now_ms, detach, reply, effects),
            CommandKind::SetWindow(window) => self.set_window(window, reply),
            CommandKind::Settle(settle) => self.settle(now_ms, settle, reply, effects),
            CommandKind::Purge(purge) => self.purge(purge, reply, effects),
            CommandKind::DeleteMessages(delete) => self.delete(delete, reply),
            CommandKind::Transaction(transaction) => self.take(transaction, reply),
            CommandKind::Redrive(redrive) => self.redrive(redrive, reply),
            CommandKind::ParkUndeliverable(strand) => self.park_undeliverable(strand, reply),
            other => Err(format!("the model does not know {other:?}")),
        }
    }
}

impl Queue {
    /// Compares the past deliveries of each message.
    pub fn compare_past(&self, machine: &Machine) -> Check {
        let at = PeekQuery { from: 0, group: None, count_max: usize::MAX, bytes_max: u64::MAX };
        let page = machine.peek(self.uid, &at).ok_or("no page")?;
        ensure!(page.next.is_none() && page.messages.len() == self.messages.len(), "not all on one page");
        for (message, seen) in self.messages.iter().zip(page.messages) {
            let told = |past: &PastDelivery| (past.consumer, past.delivered_ms, past.ended_ms, past.reason());
            let told: Vec<PastAttempt> = seen.past_deliveries.iter().map(told).collect();
            ensure!(seen.attempts == message.proven(), "attempts {}: {message:?}", seen.attempts);
            ensure!(
                told == message.past_attempts,
                "message {}: {told:?}, not {:?}",
                message.sequence,
                message.past_attempts
            );
        }
        Ok(())
    }
}

/// Sequences that any consumer may receive now.
fn offers(queue: &Queue) -> BTreeSet<u64> {
    if queue.settings.single_active && !queue.settings.shared_receives && queue.best_attached().is_some() {
        return BTreeSet::new();
    }
    let anybody = |message: &&super::queue::Message| queue.offer(message) == Some(None);
    queue.messages.iter().filter(anybody).map(|message| message.sequence).collect()
}

/// For each priority, since when the first message waits that any consumer may receive.
fn offered(queue: &Queue) -> Vec<(u32, u64)> {
    let of = |priority: u32| {
        let all = queue.messages.iter().filter(|message| message.priority == priority);
        let first = all.filter(|message| queue.offer(message) == Some(None)).min_by_key(|one| one.rank())?;
        Some((priority, first.enqueued_ms))
    };
    let priorities: BTreeSet<u32> = queue.messages.iter().map(|message| message.priority).collect();
    priorities.into_iter().rev().filter_map(of).collect()
}

fn same_info(queue: &Queue, info: QueueInfo) -> Check {
    let leased = queue.leased_count();
    let parked =
        queue.messages.iter().filter(|message| message.state == super::queue::MessageState::Parked).count()
            as u64;
    let delayed = |message: &&super::queue::Message| {
        matches!(message.state, super::queue::MessageState::Delayed { .. })
    };
    let mut groups: Vec<_> =
        queue.messages.iter().map(|message| &message.group).filter(|group| !group.is_empty()).collect();
    groups.sort();
    groups.dedup();
    let expected = QueueInfo {
        kind: QueueKind::Queue,
        subscription_count: 0,
        version: queue.version,
        ready_count: queue.messages.len() as u64 - leased - parked - queue.leaving_count(),
        parked_count: parked,
        leaving_count: queue.leaving_count(),
        delayed_count: queue.messages.iter().filter(delayed).count() as u64,
        leased_count: leased,
        bytes: queue.bytes(),
        body_bytes: info.body_bytes,
        group_count: groups.len() as u64,
        oldest_enqueued_ms: queue.messages.first().map(|message| message.enqueued_ms),
        offered: offered(queue),
        kept_from: queue.next_sequence,
        unseen_count: 0,
        marks: Vec::new(),
        next_sequence: queue.next_sequence,
        next_token: queue.next_token,
        producer_count: info.producer_count,
        sent_total: queue.totals.sent,
        acked_total: queue.totals.acked,
        delivered_total: queue.totals.delivered,
        redelivered_total: queue.totals.redelivered,
        expired_total: queue.totals.expired,
        dead_letter_total: queue.totals.dead,
        dropped_total: queue.totals.dropped,
        consumers: info.consumers.clone(),
    };
    ensure!(info == expected, "{info:?} instead of {expected:?}");
    same_consumers(queue, &info.consumers)
}

/// Consumers that were closed or given up may be listed or not.
fn same_consumers(queue: &Queue, listed: &[ConsumerInfo]) -> Check {
    for known in &queue.consumers {
        let info = listed.iter().find(|info| info.consumer == known.id);
        let in_hand = queue.in_flight(known.id).len() as u32;
        let Some(info) = info else {
            let may_miss = matches!(known.stream, Stream::None { .. }) && in_hand == 0;
            ensure!(may_miss, "consumer {} is not listed", known.id);
            continue;
        };
        let is_consuming = known.stream == Stream::Attached && !known.retired;
        ensure!(info.is_attached == is_consuming, "attached: {info:?}, {known:?}");
        ensure!(info.in_flight == in_hand, "{in_hand} in hand: {info:?}");
        if known.stream == Stream::Attached {
            let same = info.name == known.name && info.window_messages == known.window_messages;
            ensure!(same, "{info:?} instead of {known:?}");
        }
    }
    let unknown = listed.iter().find(|info| queue.consumer(info.consumer).is_none());
    ensure!(unknown.is_none(), "a consumer that never came: {unknown:?}");
    Ok(())
}
