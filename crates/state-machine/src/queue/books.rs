//! A queue's *books*: the ledger of accepted and ended messages. Every message that ends is counted by
//! [`Queue::count_end`], with a reason.
//!
//! Sends and acks use the totals that every queue has. All other counters are allocated on first use.
//!
//! Invariant: between entries, open books have accepted = here + ended. The three are counted independently,
//! so a mismatch reveals a bug.

use phalanx_levels::{Feature, Traits};

use super::Queue;
use super::collections::lazy::{Lazy, shared_default};
use crate::books::{BooksRow, EndReason, EndRow, QueueBooks};
use crate::digest;
use crate::ids::TimestampMs;
use crate::invariants::ensure;
use crate::limits::COUNTER_END;
use crate::machine::LoadError;
use crate::parts::Part;
use crate::wall_clock::ApplyTime;

/// What a queue keeps for its books in addition to its totals.
#[derive(Debug, Default)]
pub(super) struct BooksState {
    /// Whether the books are kept. Until then, counts last only for their entry, because older replicas have
    /// none.
    is_open: bool,
    pub(super) counts: Lazy<RareCounts>,
}

#[derive(Debug, Default)]
pub(super) struct RareCounts {
    pub(super) row: BooksRow,
    /// The unread ends of this entry. They enter `row` at its end, with its time.
    undated: Vec<EndRow>,
}

shared_default!(RareCounts);

impl BooksState {
    pub(super) fn of_row(row: Option<&BooksRow>, acked_total: u64) -> Result<Self, LoadError> {
        let Some(row) = row else { return Ok(Self::default()) };
        let is_valid = |end: &EndRow| end.reason() > EndReason::Acked && end.count < COUNTER_END;
        ensure(row.ends.iter().all(is_valid), "an end of an unknown reason, or beyond all bounds")?;
        ensure(row.ends.is_sorted_by(|one, next| one.reason < next.reason), "ends out of order")?;
        let is_bounded = row.accepted_beyond_sent.unsigned_abs() < COUNTER_END
            && row.relabelled_acks <= acked_total
            && row.unrouted_here < COUNTER_END;
        ensure(is_bounded, "books beyond all bounds")?;
        let mut books = Self { is_open: true, counts: Lazy::default() };
        if *row != BooksRow::default() {
            books.counts.row.clone_from(row);
        }
        Ok(books)
    }

    pub(super) fn to_row(&self) -> Option<BooksRow> {
        self.is_open.then(|| self.counts.row.clone())
    }

    pub(super) fn hash(&self) -> u64 {
        let Some(RareCounts { row, .. }) = self.counts.if_allocated().filter(|_| self.is_open) else {
            return 0;
        };
        let head = [
            row.accepted_beyond_sent.cast_unsigned(),
            row.relabelled_acks,
            row.since_ms,
            row.unrouted_here,
            row.reported_end,
            row.awaited_from,
            row.forgotten_offsets,
            u64::from(row.is_upper_bound),
            row.lagging_from.map_or(0, |offset| offset.saturating_add(1)),
            u64::from(row.is_handed_over),
        ];
        let head = digest::words_if_used(850, &head) ^ digest::words_if_used(854, &row.aged_out_runs);
        let head = row.unrouted.iter().fold(head, |hash, source| digest::words(855, &[hash, source.count]));
        row.ends.iter().fold(head, |hash, end| {
            let words = [end.reason as u64, end.count, end.last_ms, end.in_last_period, end.in_period_before];
            hash.wrapping_add(digest::words(851, &words))
        })
    }

    /// The hash for the proof of a move. It leaves out the opening, which the source may make first.
    pub(super) fn hash_of_ends(&self) -> u64 {
        let ends = self.counts.row.ends.iter().filter(|_| self.is_open);
        ends.map(|end| digest::words(852, &[end.reason as u64, end.count])).fold(0, u64::wrapping_add)
    }

    fn count(&mut self, reason: EndReason, count: u64) {
        let RareCounts { row, undated } = &mut *self.counts;
        let ends = if reason.is_unread() { undated } else { &mut row.ends };
        EndRow::of(ends, reason).count += count;
    }
}

impl Queue {
    /// Counts messages that have left permanently.
    #[inline]
    pub(super) fn count_end(&mut self, reason: EndReason, count: u64) {
        if reason == EndReason::Acked {
            self.totals.acked += count;
        } else if count > 0 {
            self.books.count(reason, count);
        }
    }

    /// Adds messages that have ended for another reason to the total of acks, which shows that a relay or a
    /// binding makes progress.
    pub(super) fn count_relabelled_acks(&mut self, count: u64) {
        self.totals.acked += count;
        self.books.counts.row.relabelled_acks += count;
    }

    /// Counts accepted messages that the total of sends does not have, or takes back one that it has.
    pub(super) fn count_accepted(&mut self, change: i64) {
        if change != 0 {
            let row = &mut self.books.counts.row;
            row.accepted_beyond_sent = row.accepted_beyond_sent.wrapping_add(change);
        }
    }

    /// Gives the ends of this entry their time, and opens the books as soon as the feature level allows it.
    #[inline]
    pub(crate) fn finish_books(&mut self, now: ApplyTime) {
        if let Some(RareCounts { row, undated }) = self.books.counts.allocated() {
            for end in std::mem::take(undated) {
                EndRow::of(&mut row.ends, end.reason()).add_at(end.count, now.wall_ms());
            }
        }
        if self.books.is_open {
            return;
        }
        if !Feature::Books.is_in(now.level) {
            self.books.counts = Lazy::default();
        } else {
            self.open_books(now.wall_ms());
        }
    }

    /// Opens the books. Nobody knows why earlier messages have ended, so the opening balance leaves them out.
    #[cold]
    fn open_books(&mut self, wall_ms: TimestampMs) {
        self.books.is_open = true;
        let unaccounted = self.books(wall_ms).unaccounted();
        if unaccounted != 0 {
            self.count_accepted(unaccounted.wrapping_neg());
            self.books.counts.row.since_ms = wall_ms.max(1);
        }
    }

    /// Whether a search for unread ends needs its books. A sum of parts needs those of all parts.
    #[inline]
    pub(crate) fn has_notable_books(&self) -> bool {
        let last = self.books.counts.if_allocated().and_then(|counts| counts.row.ends.last());
        last.is_some_and(|end| end.reason().is_unread()) || self.settings().parts != 0
    }

    /// The books between two entries. If they are not open yet, they are shown as they would open now.
    pub(crate) fn books(&self, wall_ms: TimestampMs) -> QueueBooks {
        let row = &self.books.counts.row;
        let (namespace, name) = self.full_name();
        let is_topic = self.topic().is_some();
        let mut books = QueueBooks {
            uid: self.uid(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            is_topic,
            is_part: Part::of(name, self.settings()).is_some(),
            accepted: self.totals.sent.wrapping_add_signed(row.accepted_beyond_sent),
            here: if is_topic { self.stored_records() } else { self.messages.len() + self.waiting().0 },
            ends: row.ends.clone(),
            since_ms: row.since_ms,
            deleted_ms: self.draining_since_ms().unwrap_or(0),
            is_upper_bound: row.is_upper_bound,
            declared_traits: self.definition.declared_traits().map(Traits::bits),
        };
        EndRow::of(&mut books.ends, EndReason::Acked).count = self.totals.acked - row.relabelled_acks;
        if is_topic {
            self.split_aged_out(&mut books);
        }
        books.ends.retain(|end| end.count > 0);
        if !self.books.is_open && books.unaccounted() != 0 {
            books.accepted = books.accepted.wrapping_add_signed(books.unaccounted().wrapping_neg());
            books.since_ms = wall_ms.max(1);
        }
        books
    }

    /// Notes that another subscription has taken over its backlog.
    pub(crate) fn note_successor(&mut self) {
        self.books.counts.row.is_handed_over = true;
    }

    /// Ends all messages of a queue that is being deleted, and returns its last books.
    pub(crate) fn close_books(&mut self, now: ApplyTime) -> QueueBooks {
        self.finish_books(now);
        let here = self.books(now.wall_ms()).here;
        let (reason, settled) = if self.topic().is_some() {
            self.settled_by_deletion(here)
        } else if self.books.counts.row.is_handed_over {
            (EndReason::Moved, here)
        } else {
            // Such a message has ended for its consumer, which may delete its reply queue at once.
            let leases = self.consumers.iter().flat_map(|(number, _)| self.leases_of(number));
            (EndReason::Acked, leases.filter(|(_, lease)| lease.is_auto_ack()).count() as u64)
        };
        self.count_end(reason, settled);
        self.count_end(EndReason::QueueDeleted, here.saturating_sub(settled));
        self.finish_books(now);
        QueueBooks { here: 0, deleted_ms: now.wall_ms().max(1), ..self.books(now.wall_ms()) }
    }

    /// Balances the books after a guess has replaced a damaged page. Returns whether they have changed.
    pub(crate) fn count_damage(&mut self, now: ApplyTime) -> bool {
        let unaccounted = self.books(now.wall_ms()).unaccounted();
        match unaccounted {
            0 => return false,
            1.. => self.count_end(EndReason::Damaged, unaccounted.cast_unsigned()),
            // The guess has brought back messages that had ended.
            _ => self.count_accepted(unaccounted.wrapping_neg()),
        }
        self.finish_books(now);
        true
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(super) fn check_books(&self) -> Result<(), String> {
        let books = self.books(0);
        ensure(books.unaccounted() == 0, format_args!("the books do not balance: {books:?}"))
    }
}
