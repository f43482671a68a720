//! The state that makes retries safe: the results of idempotent producers, deduplication ids, and the replies
//! to sends and receives that have a request id.
//!
//! A retry gets the reply of the first attempt, for as long as that is remembered. No id is evicted early to
//! make room for a new one: the new call is rejected instead.

mod admission;
mod dedup;
mod id_index;
mod id_log;
mod id_window;
mod load;
mod producers;
mod rows;
mod values;

use phalanx_canary::Canary;
use phalanx_levels::Feature;

use crate::command::{Receive, Send};
use crate::ids::{Id128, Offset, TimestampMs, Token};
use crate::limits::{
    DEDUP_IDS_ALLOWANCE, FORGET_PER_ENTRY_MAX, PRODUCER_IDLE_MS, RECEIVE_WINDOW_MAX_MS, REQUEST_WINDOW_MS,
};
use crate::queue::ApplyContext;
use crate::queue::collections::lazy::shared_default;
use crate::queue::collections::seq_map::CHUNK;
use crate::queue::producers::ProducerUsage;
use crate::queue::room::MemoryQuota;
use crate::queue::store::messages::Messages;
use crate::reply::{Appended, Rejection, Reply, Sent};
use crate::rows::{IdWindowItem, SendResultRow};
use crate::wall_clock::ApplyTime;
use admission::{DEDUP_IDS, REQUESTS, request_count};
use id_window::IdWindow;
use producers::{Producers, RecordedResult};

pub(in crate::queue) use load::IdempotencyLoader;
pub(in crate::queue) use values::{IdRetention, Original, RememberedReceive};

#[derive(Debug)]
pub(in crate::queue) struct Idempotency {
    producers: Producers,
    dedup: IdWindow<Original>,
    send_requests: IdWindow<RecordedResult>,
    receive_requests: IdWindow<RememberedReceive>,
}

shared_default!(Idempotency);

impl Default for Idempotency {
    fn default() -> Self {
        Self::starting_at([0; 3])
    }
}

impl Idempotency {
    /// Creates an empty state whose three windows start at these ordinals: see [`Self::first_ids`].
    fn starting_at([dedup, sends, receives]: [u64; 3]) -> Self {
        Self {
            producers: Producers::default(),
            dedup: IdWindow::new(10, dedup),
            send_requests: IdWindow::new(11, sends),
            receive_requests: IdWindow::new(12, receives),
        }
    }

    /// The first ordinal of each window, which is how many deduplication ids, sends and receives were evicted
    /// so far. Stored in the queue's row.
    pub(in crate::queue) fn first_ids(&self) -> [u64; 3] {
        [self.dedup.first, self.send_requests.first, self.receive_requests.first]
    }

    /// Whether this equals a new state, and has nothing to write to a checkpoint.
    pub(in crate::queue) fn is_unused(&self) -> bool {
        let ids = self.dedup.next() + self.send_requests.next() + self.receive_requests.next();
        let Producers { by_id, dirty, removed, .. } = &self.producers;
        ids == 0 && by_id.is_empty() && dirty.is_empty() && removed.is_empty()
    }

    /// Frees the indexes that are empty.
    pub(in crate::queue) fn shrink(&mut self) {
        self.producers.shrink();
    }

    pub(in crate::queue) fn producer_count(&self) -> u64 {
        self.producers.by_id.len() as u64
    }

    pub(in crate::queue) fn producer_usage(&self) -> ProducerUsage {
        self.producers.usage()
    }

    /// Evicts the producers that have been idle for `idle_ms`, at most `budget`, and decrements it for each.
    pub(in crate::queue) fn forget_producers(
        &mut self,
        now_ms: TimestampMs,
        idle_ms: u64,
        budget: &mut usize,
    ) {
        self.producers.forget(now_ms, idle_ms, budget);
    }

    /// The reply to a retried send, to one with an invalid id or producer sequence, or to a new producer that
    /// finds no room. `None` if the send is to be planned.
    pub(in crate::queue) fn reply_without_append(&self, send: &Send, now: ApplyTime) -> Option<Reply> {
        let zero = Some(Id128 { hi: 0, lo: 0 });
        if send.producer == zero || send.request == zero {
            return Some(Reply::Rejected(Rejection::Invalid("an id of zero is no identity".into())));
        }
        if let Some(producer) = send.producer {
            return self.producers.check_sequence(producer, send.producer_sequence, now).err();
        }
        let before = self.send_requests.get(send.request?, now.ms)?;
        Some(before.repeated_reply())
    }

    /// The remembered reply to a send; `None` if it was never applied, or if its reply was evicted.
    pub(in crate::queue) fn recorded_reply(&self, send: &Send, now_ms: TimestampMs) -> Option<Reply> {
        match send.producer {
            Some(producer) => self.producers.recorded_reply(producer, send.producer_sequence, now_ms),
            None => Some(self.send_requests.get(send.request?, now_ms)?.repeated_reply()),
        }
    }

    /// Remembers the reply to a send, in case it is retried. Rejections are remembered only for a producer,
    /// whose sequence they consume. With a request id, a rejected send can be tried again.
    pub(in crate::queue) fn remember_sent(&mut self, send: &Send, reply: &Reply, now_ms: TimestampMs) {
        let Some(outcome) = RecordedResult::of(reply) else { return };
        if let Some(producer) = send.producer {
            self.producers.record(producer, send.producer_sequence, outcome, now_ms);
        } else if let (Some(request), Reply::Sent(_) | Reply::Transacted { .. }) = (send.request, reply) {
            let expires_ms = now_ms.saturating_add(REQUEST_WINDOW_MS);
            self.send_requests.insert(request, expires_ms, &outcome, now_ms);
        }
    }

    /// The result of the `Append` batch with this request id, if it was appended before.
    ///
    /// # Errors
    /// `Invalid` if the id is zero, or belongs to a send or transaction.
    pub(in crate::queue) fn earlier_append(
        &self,
        request: Id128,
        now_ms: TimestampMs,
    ) -> Result<Option<Appended>, Rejection> {
        if request == (Id128 { hi: 0, lo: 0 }) {
            return Err(Rejection::Invalid("an id of zero is no identity".into()));
        }
        let Some(row) = self.send_requests.get(request, now_ms).map(|before| before.row()) else {
            return Ok(None);
        };
        let first_offset =
            row.first_offset.ok_or_else(|| Rejection::Invalid("a send had this request id".into()))?;
        Ok(Some(Appended { first_offset, first_sequence: row.first, new_messages: 0 }))
    }

    /// Remembers the result of an `Append` batch, in case it is retried.
    pub(in crate::queue) fn remember_appended(
        &mut self,
        request: Id128,
        sent: &Sent,
        first_offset: Offset,
        now_ms: TimestampMs,
    ) {
        let first = sent.first;
        let count = sent.count;
        let first_offset = Some(first_offset);
        let result =
            RecordedResult::of_row(SendResultRow { first, count, first_offset, ..SendResultRow::default() });
        self.send_requests.insert(request, now_ms.saturating_add(REQUEST_WINDOW_MS), &result, now_ms);
    }

    /// Caps the expiry of all current deduplication ids at `until_ms`.
    pub(in crate::queue) fn shorten_dedup_window(&mut self, until_ms: TimestampMs, level: u32) {
        if Feature::IdMemory.is_in(level) && self.dedup.len() > DEDUP_IDS_ALLOWANCE {
            // Append a cut-off marker instead. Changing so many entries would stall the shard, and put all
            // their rows into one checkpoint.
            self.dedup.push(IdWindowItem::CUTOFF_ID, until_ms, &Original::plain(0));
        } else {
            self.dedup.shorten(until_ms);
        }
    }

    /// The size of all ids, as counted towards the limits.
    pub(in crate::queue) fn bytes(&self) -> u64 {
        self.dedup.bytes + self.send_requests.bytes + self.receive_requests.bytes
    }

    /// Whether there is room for the ids that a send adds: `new_ids` deduplication ids, and its request id.
    #[inline]
    pub(in crate::queue) fn has_room(&self, send: &Send, new_ids: usize, room: MemoryQuota) -> bool {
        self.dedup.shortage(new_ids, DEDUP_IDS, room).is_none()
            && self.send_requests.shortage(request_count(send), REQUESTS, room).is_none()
    }

    /// Evicts expired ids to make room for a send.
    ///
    /// # Errors
    /// `DedupFull` if there is still no room.
    pub(in crate::queue) fn make_room(
        &mut self,
        send: &Send,
        new_ids: usize,
        room: MemoryQuota,
        messages: &Messages,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        let mut budget = FORGET_PER_ENTRY_MAX;
        if self.dedup.shortage(new_ids, DEDUP_IDS, room).is_some() {
            self.compact_dedup(messages, now_ms, true, &mut budget);
        }
        self.dedup.check_room(new_ids, DEDUP_IDS, room)?;
        self.send_requests.make_room(request_count(send), REQUESTS, room, now_ms, &mut budget)
    }

    /// The tokens that an earlier receive with this request id got.
    pub(in crate::queue) fn earlier_receive(
        &self,
        request: Id128,
        now_ms: TimestampMs,
    ) -> Option<RememberedReceive> {
        self.receive_requests.get(request, now_ms)
    }

    /// Evicts expired request ids of receives, if necessary, to make room for one more.
    ///
    /// # Errors
    /// `DedupFull` if there is still no room.
    pub(in crate::queue) fn make_room_for_receive(
        &mut self,
        room: MemoryQuota,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        let mut budget = FORGET_PER_ENTRY_MAX;
        self.receive_requests.make_room(1, REQUESTS, room.for_consumers(), now_ms, &mut budget)
    }

    /// Remembers the tokens that a receive got: `count` of them, starting at `first`.
    pub(in crate::queue) fn remember_receive(
        &mut self,
        receive: &Receive,
        first: Token,
        count: u32,
        context: &ApplyContext<'_>,
    ) {
        let given = RememberedReceive { consumer: receive.consumer, first, count };
        let window_ms = receive.remember_ms.clamp(REQUEST_WINDOW_MS, RECEIVE_WINDOW_MAX_MS);
        let expires_ms = context.now_ms.saturating_add(window_ms);
        self.receive_requests.insert(receive.request, expires_ms, &given, context.now_ms);
    }

    /// The earliest time at which something can be evicted.
    pub(in crate::queue) fn due_ms(&self, messages: &Messages) -> Option<TimestampMs> {
        let all = [
            self.dedup_due_ms(messages),
            self.send_requests.due_ms(),
            self.receive_requests.due_ms(),
            self.producers.due_ms(),
        ];
        all.into_iter().flatten().min()
    }

    /// Evicts expired ids and idle producers, at most `budget`, and decrements it for each.
    pub(in crate::queue) fn forget(&mut self, messages: &Messages, now_ms: TimestampMs, budget: &mut usize) {
        self.forget_dedup(messages, now_ms, budget);
        self.send_requests.forget(now_ms, budget);
        self.receive_requests.forget(now_ms, budget);
        self.forget_producers(now_ms, PRODUCER_IDLE_MS, budget);
    }

    /// Frees a small part of the memory during teardown. Returns `false` if nothing is left.
    pub(in crate::queue) fn free_some(&mut self) -> bool {
        let mut left = self.producers.pop();
        for _ in 0..CHUNK {
            left |= self.dedup.pop() | self.send_requests.pop() | self.receive_requests.pop();
        }
        left
    }

    pub(in crate::queue) fn hash_sum(&self) -> u64 {
        // The canary is a deliberate bug that only test builds can switch on.
        let dedup = if Canary::DedupNotInSnapshot.is_planted() { 0 } else { self.dedup.hash_sum };
        let others = [self.producers.hash_sum, self.send_requests.hash_sum, self.receive_requests.hash_sum];
        others.into_iter().fold(dedup, u64::wrapping_add)
    }

    /// Checks the producers and all three windows: see [`crate::invariants::check`].
    pub(in crate::queue) fn check(&self) -> Result<(), String> {
        self.producers.check()?;
        self.dedup.check()?;
        self.send_requests.check()?;
        self.receive_requests.check()
    }
}
