//! The table of leases: which consumer may settle a message, and until when.
//!
//! A lease is identified by its token. Tokens increase strictly within a queue, so an old token never names a
//! later delivery. The leases of each consumer form a doubly linked list (its *chain*) in token order. A
//! lease is over at its deadline, whether or not the sweep has removed it yet.

use std::iter::Peekable;

use crate::digest;
use crate::ids::{Sequence, TimestampMs, Token};
use crate::limits::LEASE_MAX_MS;
use crate::queue::collections::due::DueSet;
use crate::queue::collections::run::Run;
use crate::queue::collections::seq_map::{CHUNK, SeqMap, chunk_of};
use crate::reply::ReturnReason;
use crate::rows::LeaseItem;

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct Lease {
    pub(in crate::queue) sequence: Sequence,
    /// When the lease began; 0 = unknown. Only for display, and not part of the digest.
    pub(in crate::queue) delivered_ms: TimestampMs,
    /// The end of the lease, machine time, exclusive.
    pub(in crate::queue) deadline_ms: TimestampMs,
    /// The number of the consumer that holds the lease.
    pub(in crate::queue) consumer: u64,
    /// The next and the previous token in the holder's chain; 0 = none.
    pub(in crate::queue) next: Token,
    pub(in crate::queue) prev: Token,
    /// The length of the lease in ms, with flags in the high bits: [`AUTO_ACK`], [`SUSPECT`] and those of
    /// `LeaseItem`. [`Self::granted_ms`] returns the length alone.
    pub(in crate::queue) lease_ms: u32,
    pub(in crate::queue) payload_bytes: u32,
}

/// Flag in `lease_ms`: the message is delivered at most once, unless its holder returns it.
const AUTO_ACK: u32 = 1 << 31;
/// Flag in `lease_ms`: the message was a suspected poison message when it was delivered.
const SUSPECT: u32 = 1 << 30;
// No lease is long enough to reach the lowest flag.
const _: () = assert!(LEASE_MAX_MS < LeaseItem::DEAD_LETTER_AT_RECEIVE as u64);

/// Combines a length and two flags into a [`Lease::lease_ms`].
pub(super) fn pack_lease_ms(lease_ms: u64, is_auto_ack: bool, is_suspect: bool) -> u32 {
    let lease_ms = u32::try_from(lease_ms).unwrap_or(SUSPECT - 1);
    lease_ms | if is_auto_ack { AUTO_ACK } else { 0 } | if is_suspect { SUSPECT } else { 0 }
}

/// When and why a lease ends, for a message that stays in the queue.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct LeaseEnd {
    pub(in crate::queue) reason: ReturnReason,
    pub(in crate::queue) now_ms: TimestampMs,
}

impl Lease {
    /// The length of the lease, ms. An extension that names no length grants this much again.
    pub(in crate::queue) fn granted_ms(&self) -> u64 {
        // The remainder strips all flags, because this is the lowest one.
        u64::from(self.lease_ms % LeaseItem::DEAD_LETTER_AT_RECEIVE)
    }

    /// Whether the message is delivered at most once, unless its holder returns it.
    pub(in crate::queue) fn is_auto_ack(&self) -> bool {
        self.lease_ms & AUTO_ACK != 0
    }

    /// Whether, after the last attempt, the next receive dead-letters the message instead of the end of this
    /// lease.
    pub(in crate::queue) fn leaves_dead_letter_to_receive(&self) -> bool {
        self.lease_ms & LeaseItem::DEAD_LETTER_AT_RECEIVE != 0
    }

    /// Whether the message was a suspected poison message when it was delivered: see `delivery::suspects`.
    pub(in crate::queue) fn is_suspect(&self) -> bool {
        self.lease_ms & SUSPECT != 0
    }

    /// Whether the message is deferred again if it is returned.
    pub(in crate::queue) fn keeps_deferred(&self) -> bool {
        self.lease_ms & LeaseItem::KEEPS_DEFERRED != 0
    }

    /// Whether the lease is *apart*, and so does not hold its message's ordering group: see `loose_groups`.
    pub(in crate::queue) fn is_apart(&self) -> bool {
        self.lease_ms & LeaseItem::APART != 0
    }

    /// Whether the lease was acknowledged, but waits for the earlier messages of its group: see
    /// `delivery::ordered_acks`.
    pub(in crate::queue) fn has_waiting_ack(&self) -> bool {
        self.lease_ms & LeaseItem::ACK_WAITS != 0
    }

    pub(super) fn hash(&self, token: Token) -> u64 {
        let place = digest::mix(token, self.sequence);
        let holder = digest::mix(self.consumer, (u64::from(self.lease_ms) << 32) | 2);
        digest::mix(place ^ holder, self.deadline_ms)
    }
}

/// Leases that can end in one step: they are adjacent in their holder's chain, and have the same deadline.
/// The lease of a suspect is always alone, because its end may also end a trial.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct LeaseRun {
    pub(in crate::queue) tokens: Run,
    /// The sequences of the leased messages, in the order of `tokens`.
    pub(in crate::queue) sequences: Run,
    pub(in crate::queue) first: Lease,
    /// The token after the run in the holder's chain; 0 = none.
    pub(in crate::queue) next: Token,
    /// Total payload bytes of the leased messages.
    pub(in crate::queue) payload_bytes: u64,
    hash_sum: u64,
}

impl LeaseRun {
    /// A run of a single lease.
    pub(in crate::queue) fn of(token: Token, lease: &Lease) -> Self {
        Self {
            tokens: Run::of(token),
            sequences: Run::of(lease.sequence),
            first: *lease,
            next: lease.next,
            payload_bytes: u64::from(lease.payload_bytes),
            hash_sum: lease.hash(token),
        }
    }
}

/// The checkpoint status of a chunk of 64 tokens.
#[derive(Debug, Default)]
pub(super) struct LeaseMeta {
    /// Whether the chunk is listed in `Leases::dirty_chunks`.
    pub(super) in_dirty_chunks: bool,
    /// Whether the checkpoint has a row for the chunk.
    pub(super) written: bool,
}

#[derive(Debug, Default)]
pub(in crate::queue) struct Leases {
    /// The token of the next delivery.
    pub(super) next_token: Token,
    pub(super) by_token: SeqMap<Lease, LeaseMeta>,
    pub(super) deadlines: DueSet,
    /// How many leases have a waiting ack.
    pub(super) waiting_acks: u32,
    /// Sum of the hashes of all leases.
    pub(super) hash_sum: u64,
    /// Chunks that changed since the last checkpoint, each once. Some may be gone already.
    pub(super) dirty_chunks: Vec<u64>,
    /// Chunks that are gone, and whose rows the next checkpoint must delete.
    pub(super) removed_rows: Vec<u64>,
}

impl Leases {
    /// Creates an empty table whose first lease gets the token `next_token`.
    pub(super) fn starting_at(next_token: Token) -> Self {
        Self { next_token, ..Self::default() }
    }

    pub(in crate::queue) fn len(&self) -> u64 {
        self.by_token.len() as u64
    }

    pub(in crate::queue) fn get(&self, token: Token) -> Option<&Lease> {
        self.by_token.get(token)
    }

    /// Walks a consumer's chain from the token `first`, in token order. Empty if `first` is 0.
    pub(in crate::queue) fn chain(&self, first: Token) -> impl Iterator<Item = (Token, &Lease)> {
        let mut token = first;
        std::iter::from_fn(move || {
            let lease = self.get(token)?;
            Some((std::mem::replace(&mut token, lease.next), lease))
        })
    }

    /// Extends a run with tokens from the front of `tokens`, as long as their leases can end together with
    /// it.
    pub(in crate::queue) fn grow_run(
        &self,
        run: &mut LeaseRun,
        tokens: &mut Peekable<impl Iterator<Item = Token>>,
    ) {
        let Some(chunk) = self.by_token.chunk(run.tokens.chunk) else { return };
        while !run.first.is_suspect()
            && !self.has_waiting_acks()
            && tokens.peek() == Some(&run.next)
            && let Some(more_tokens) = run.tokens.followed_by(run.next)
            && let Some(lease) = chunk.at(run.next % CHUNK)
            && lease.deadline_ms == run.first.deadline_ms
            && !lease.is_suspect()
            && lease.is_apart() == run.first.is_apart()
            && let Some(more_sequences) = run.sequences.followed_by(lease.sequence)
        {
            run.tokens = more_tokens;
            run.sequences = more_sequences;
            run.payload_bytes += u64::from(lease.payload_bytes);
            run.hash_sum = run.hash_sum.wrapping_add(lease.hash(run.next));
            run.next = lease.next;
            tokens.next();
        }
    }

    #[inline]
    pub(in crate::queue) fn has_waiting_acks(&self) -> bool {
        self.waiting_acks != 0
    }

    /// The leased messages, in the order of their tokens.
    pub(in crate::queue) fn sequences(&self) -> impl Iterator<Item = Sequence> + '_ {
        self.by_token.iter().map(|(_, lease)| lease.sequence)
    }

    /// The earliest deadline, with the token of its lease.
    pub(in crate::queue) fn first_deadline(&self) -> Option<(TimestampMs, Token)> {
        self.deadlines.first()
    }

    /// Token of the next delivery.
    pub(in crate::queue) fn next_token(&self) -> Token {
        self.next_token
    }

    /// Adds leases with consecutive tokens from `first`. Each is linked after the lease that its `prev`
    /// names.
    pub(super) fn insert(&mut self, first: Token, leases: &mut [Lease]) {
        for (index, token) in (0..leases.len()).zip(first..) {
            // The predecessor is either among the new leases or already in the table.
            let before = match leases[index].prev.checked_sub(first) {
                Some(before) => leases.get_mut(before as usize),
                None => self.neighbour(leases[index].prev),
            };
            if let Some(before) = before {
                before.next = token;
            }
            self.hash_sum = self.hash_sum.wrapping_add(leases[index].hash(token));
            self.waiting_acks += u32::from(leases[index].has_waiting_ack());
        }
        let mut end = first;
        for together in leases.chunk_by(|a, b| a.deadline_ms == b.deadline_ms) {
            let start = end;
            end += together.len() as u64;
            for run in Run::covering(start..end) {
                self.deadlines.insert_run(together[0].deadline_ms, run);
                let meta = self.by_token.push_run(run, |token| leases[(token - first) as usize]);
                if meta.is_some_and(|meta| !std::mem::replace(&mut meta.in_dirty_chunks, true)) {
                    self.dirty_chunks.push(run.chunk);
                }
            }
        }
    }

    /// Removes a run of leases, and joins its neighbours in the holder's chain.
    pub(super) fn remove(&mut self, run: &LeaseRun) {
        let number = run.tokens.chunk;
        if self.by_token.remove_run(run.tokens).is_some_and(|emptied| emptied.written) {
            self.removed_rows.push(number);
        }
        if let Some(chunk) = self.by_token.chunk_mut(number).filter(|chunk| !chunk.meta.in_dirty_chunks) {
            chunk.meta.in_dirty_chunks = true;
            self.dirty_chunks.push(number);
        }
        self.hash_sum = self.hash_sum.wrapping_sub(run.hash_sum);
        self.waiting_acks -= u32::from(run.first.has_waiting_ack());
        self.deadlines.remove_run(run.first.deadline_ms, run.tokens);
        if let Some(before) = self.neighbour(run.first.prev) {
            before.next = run.next;
        }
        if let Some(after) = self.neighbour(run.next) {
            after.prev = run.first.prev;
        }
    }

    fn neighbour(&mut self, token: Token) -> Option<&mut Lease> {
        if token == 0 { None } else { self.by_token.get_mut(token) }
    }

    /// Moves a deadline.
    pub(super) fn extend(&mut self, token: Token, deadline_ms: TimestampMs) {
        let Some((lease, meta)) = self.by_token.get_with_meta(token) else { return };
        self.hash_sum = self.hash_sum.wrapping_sub(lease.hash(token));
        self.deadlines.remove(lease.deadline_ms, token);
        lease.deadline_ms = deadline_ms;
        self.deadlines.insert(deadline_ms, token);
        self.hash_sum = self.hash_sum.wrapping_add(lease.hash(token));
        if !meta.in_dirty_chunks {
            meta.in_dirty_chunks = true;
            self.dirty_chunks.push(chunk_of(token));
        }
    }

    /// Sets a flag that the lease does not have yet.
    pub(super) fn set_flag(&mut self, token: Token, flag: u32) {
        let Some((lease, meta)) = self.by_token.get_with_meta(token) else { return };
        self.hash_sum = self.hash_sum.wrapping_sub(lease.hash(token));
        lease.lease_ms |= flag;
        self.hash_sum = self.hash_sum.wrapping_add(lease.hash(token));
        self.waiting_acks += u32::from(flag == LeaseItem::ACK_WAITS);
        if !std::mem::replace(&mut meta.in_dirty_chunks, true) {
            self.dirty_chunks.push(chunk_of(token));
        }
    }

    /// Removes all leases at once. The caller must update their holders.
    pub(super) fn clear(&mut self) {
        let written = self.by_token.chunks_from(0).filter(|(_, chunk)| chunk.meta.written);
        self.removed_rows.extend(written.map(|(number, _)| number));
        self.by_token = SeqMap::default();
        self.deadlines.clear();
        self.waiting_acks = 0;
        self.hash_sum = 0;
    }

    /// Frees a few leases during teardown. Returns `false` if none was left.
    pub(super) fn free_some(&mut self) -> bool {
        let left = self.by_token.drop_first_chunk();
        (0..CHUNK).fold(left, |left, _| self.deadlines.pop() | left)
    }
}
