//! Replays the journal of a live move (the source shard's log of changes) on the destination's staging
//! machine.
//!
//! A checkpoint stores only the queues of the staging machine, and a restarted replica must replay exactly as
//! the others do. So each journal entry carries its own clocks, and nothing here leaves a tombstone.

use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;

use crate::command::{
    CommandKind, JournalChange, JournalEntry, JournalSubscription, Send, Transaction, TransferTimes,
};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::invariants::ensure;
use crate::machine::journal::journaled_uid;
use crate::machine::{LoadError, Machine, mark_touched, queue_mut};
use crate::queue::{Queue, SendPlan};
use crate::wall_clock::WallClock;

impl Machine {
    /// Replays one journal entry. `shift_ms` converts the source's machine time to this shard's.
    pub(super) fn replay_entry(
        &mut self,
        entry: &Bytes,
        shift_ms: i64,
        row_uids: &RangeInclusive<QueueUid>,
    ) -> Result<(), LoadError> {
        let entry = JournalEntry::decode(entry.clone()).map_err(|_| "an entry of the journal is damaged")?;
        self.now_ms = entry.now_ms.saturating_add_signed(shift_ms);
        self.level = entry.level;
        self.memory_bytes_max = entry.memory_bytes_max;
        self.wall = WallClock::new(entry.wall_offset_ms, entry.wall_stepped_ms).shifted(shift_ms);
        let now = self.apply_time();
        let effects = &mut Effects::dropped();
        let mut planned: Vec<(Send, SendPlan)> = Vec::new();
        for step in entry.steps {
            match step.change.ok_or("an unknown change")? {
                JournalChange::Command(command) => {
                    self.replay_command(command.kind.ok_or("an unknown command")?, shift_ms)?;
                }
                JournalChange::Sweep(sweep) => {
                    let mut budget = sweep.timers_max as usize;
                    let mut forget = sweep.forgotten_max as usize;
                    self.sweep_queue(sweep.uid, &mut budget, &mut forget, shift_ms, effects);
                }
                JournalChange::DetachAll(uid) => self.detach_all(uid, effects),
                JournalChange::KeepGraces(uid) => self.keep_graces(uid, effects),
                JournalChange::AwaitConsumers(step) => self.await_consumers(step, effects),
                JournalChange::ForgetProducers(step) => _ = self.forget_producers(step),
                JournalChange::Subscribe(new) => self.replay_subscription(&new, row_uids)?,
                JournalChange::MakeRoom(key) => _ = self.touch(key.uid)?.check_room_for_request(&key, now),
                JournalChange::Plan(send) => {
                    let plan = self.touch(send.uid)?.prepare_send(&send, now);
                    planned.extend(plan.ok().map(|plan| (send, plan)));
                }
                JournalChange::Execute(parts) => {
                    // Any earlier plans belong to transactions that were rejected.
                    let first = planned.len().checked_sub(parts.sends.len()).ok_or("a send was refused")?;
                    let (sends, plans) = planned.drain(..).skip(first).unzip();
                    // An older source has recorded the parts as it got them.
                    let parts = parts.as_of(self.level).unwrap_or(parts);
                    self.execute(&Transaction { sends, ..parts }, plans, effects);
                }
                JournalChange::Remember(known) => {
                    let reply = known.result.repeated_reply();
                    self.touch(known.key.uid)?.remember_sent(&known.key, &reply, now.ms);
                }
            }
        }
        self.finish_entry(effects);
        self.free_deferred(0);
        Ok(())
    }

    fn touch(&mut self, uid: QueueUid) -> Result<&mut Queue, LoadError> {
        let queue = queue_mut(&mut self.queues, &mut self.topics, uid).ok_or("a queue is missing")?;
        mark_touched(&mut self.touched, queue);
        Ok(queue)
    }

    fn replay_command(&mut self, mut kind: CommandKind, shift_ms: i64) -> Result<(), LoadError> {
        let uid = journaled_uid(&kind).ok_or("a command that no journal has")?;
        if self.queue(uid).is_none() {
            // A late command for a queue that was dropped.
            return Ok(());
        }
        if let CommandKind::Transfer(transfer) = &mut kind {
            let local = transfer.messages.iter_mut().filter(|one| one.times() == TransferTimes::Machine);
            let times = local.flat_map(|one| [&mut one.deliver_at_ms, &mut one.expires_ms]);
            for time_ms in times.filter(|time_ms| **time_ms != 0) {
                *time_ms = time_ms.saturating_add_signed(shift_ms).max(1);
            }
        }
        let effects = &mut Effects::dropped();
        match kind {
            CommandKind::DropQueue(drop) if self.drain_before_drop(drop, effects) => {}
            CommandKind::DropQueue(_) => {
                self.with_subscriptions(uid)
                    .into_iter()
                    .for_each(|member| self.remove_queue(member, effects));
            }
            CommandKind::CloseInbox(inbox) => _ = self.touch(uid)?.close_inbox(inbox.binding),
            CommandKind::ForgetSources(forget) => self.touch(uid)?.forget_sources(&forget.sources),
            _ => _ = self.apply_shard(&kind, effects),
        }
        Ok(())
    }

    /// Creates a subscription that was added during the move. Its row uid must be reserved for the move, and
    /// higher than all others, so that it loads after its topic.
    fn replay_subscription(
        &mut self,
        new: &JournalSubscription,
        row_uids: &RangeInclusive<QueueUid>,
    ) -> Result<(), LoadError> {
        let mut all = self.queues.values().chain(self.topics.values());
        let is_last = all.all(|queue| queue.row_uid() < new.row_uid && queue.uid() != new.put.uid);
        let fits = is_last && row_uids.contains(&new.row_uid) && new.put.source.is_some();
        ensure(fits, "a subscription without a place")?;
        self.put_and_assign(&new.put, &mut Effects::dropped());
        self.touch(new.put.uid)?.set_row_uid(new.row_uid);
        Ok(())
    }
}
