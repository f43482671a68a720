//! Writes the checkpoint rows of the messages and leases that changed since the last checkpoint.
//!
//! A *page* row holds the immutable part of neighbouring messages. It is written once (except by
//! `page_rewrite`), and deleted when its last message is settled. Everything that happens in between goes to
//! the page's small *state row*, so payloads are not written again. A message that is settled before its
//! first checkpoint is never written at all.

use bytes::Bytes;

use super::Messages;
use super::delivery_history::DeliveryHistory;
use super::expiries::Expiries;
use super::fair_queue::Rounds;
use super::groups::Groups;
use super::leases::{Lease, Leases};
use super::notes::Notes;
use super::outbox::Outbox;
use super::record_spans::RecordSpans;
use super::slot::{Slot, SlotState};
use super::table::PageMeta;
use crate::ids::Sequence;
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::collections::seq_map::{CHUNK, PackedChunk, bits};
use crate::queue::persist::rows::RowWriter;
use crate::rows::{LeaseItem, LeaseRow, MessageStateRow, PageMessage, PageRow, PageStateRow, Table};

/// An upper bound on the bytes that the encoding adds to a message's payload and key, unless it has a span.
const MESSAGE_OVERHEAD_BYTES: usize = 40;

impl Messages {
    /// Writes the rows that changed.
    pub(in crate::queue) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        let table = &mut self.table;
        for (first, has_state) in std::mem::take(&mut table.removed_pages) {
            rows.delete_numbered(Table::Pages, first);
            if has_state {
                rows.delete_numbered(Table::PageStates, first);
            }
        }
        let expiries = &table.expiries;
        let rounds = &table.rounds;
        let states = StateRows {
            expiries,
            rounds,
            history: &table.delivery_history,
            outbox: &self.outbox,
            notes: &table.notes,
        };
        for number in std::mem::take(&mut table.dirty_chunks) {
            let Some(chunk) = table.slots.chunk_mut(number) else { continue };
            if !std::mem::take(&mut chunk.meta.in_dirty_chunks) {
                continue;
            }
            table.unwritten_bytes -= write_pages(number, chunk, &self.groups, &self.spans, rows);
            write_states(number, chunk, &states, rows);
            chunk.meta.dirty = 0;
            table.unconfirmed_chunks.push(number);
        }
        self.leases.take_rows(rows);
    }

    /// Estimates how many rows changed, and how many payload bytes are not in a page yet.
    pub(in crate::queue) fn dirty_estimate(&self) -> (usize, u64) {
        let pages = self.table.dirty_chunks.len() * 2 + self.table.removed_pages.len();
        let leases = self.leases.dirty_chunks.len() + self.leases.removed_rows.len();
        (pages + leases, self.table.unwritten_bytes)
    }

    /// Records that the rows last taken are durable, so that their payloads can be dropped from memory.
    /// `will_spill` says that the caller is about to do so.
    pub(in crate::queue) fn checkpoint_done(&mut self, will_spill: bool) {
        for number in std::mem::take(&mut self.table.unconfirmed_chunks) {
            if let Some(chunk) = self.table.slots.chunk_mut(number) {
                if !will_spill {
                    // Copy the payloads that stay in memory, so that one long-lived message does not keep its
                    // whole batch allocated.
                    chunk.meta.payloads.reallocate(chunk.meta.written & !chunk.meta.durable);
                }
                chunk.meta.durable = chunk.meta.written;
            }
            self.pack_chunk(number);
        }
        self.pack_relinked();
    }

    /// The first sequence of the durable page that holds a live message; `None` if there is no such page.
    pub(in crate::queue) fn page_of(&self, sequence: Sequence) -> Option<Sequence> {
        let number = sequence / CHUNK;
        let chunk = self.table.slots.chunk(number)?;
        let at = sequence % CHUNK;
        if chunk.live() & chunk.meta.durable & (1 << at) == 0 {
            return None;
        }
        let before = chunk.meta.page_starts & (u64::MAX >> (CHUNK - 1 - at));
        (before != 0).then(|| number * CHUNK + u64::from(before.ilog2()))
    }
}

impl Leases {
    fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for number in std::mem::take(&mut self.removed_rows) {
            rows.delete_numbered(Table::Leases, number);
        }
        for number in std::mem::take(&mut self.dirty_chunks) {
            let Some(chunk) = self.by_token.chunk_mut(number) else { continue };
            chunk.meta.in_dirty_chunks = false;
            chunk.meta.written = true;
            let item = |at| chunk.at(at).map(|lease| lease.to_item(at as u32));
            let leases = bits(chunk.live()).filter_map(item).collect();
            rows.put_numbered(Table::Leases, number, &LeaseRow { leases });
        }
    }
}

impl Lease {
    fn to_item(self, offset: u32) -> LeaseItem {
        let Self { sequence, deadline_ms, consumer, lease_ms, delivered_ms, .. } = self;
        LeaseItem { offset, sequence, deadline_ms, consumer, lease_ms, delivered_ms }
    }
}

/// The side tables that a state row is built from, in addition to the slots.
struct StateRows<'a> {
    expiries: &'a Expiries,
    rounds: &'a Rounds,
    history: &'a DeliveryHistory,
    outbox: &'a Outbox,
    notes: &'a Notes,
}

impl StateRows<'_> {
    /// A message's entry in its page's state row; `None` if it needs none, because nothing has happened to
    /// it.
    fn row(&self, offset: u32, sequence: Sequence, slot: &Slot) -> Option<MessageStateRow> {
        let expires_ms = self.expiries.of(sequence).unwrap_or(0);
        let share = self.rounds.share_of(sequence);
        let history = self.history.of(sequence);
        if !slot.needs_state_row() && expires_ms == 0 && share.is_none() && history.is_empty() {
            return None;
        }
        let is_leaving = slot.state == SlotState::Leaving;
        Some(MessageStateRow {
            offset,
            attempts: slot.attempts,
            reason: slot.losses.reason().map_or(0, |reason| reason as u32),
            unproven_attempts: slot.losses.unproven(),
            suspicion: slot.losses.suspicion(),
            redriven: slot.losses.is_redriven(),
            due_ms: slot.due_ms(),
            by_wall_clock: slot.state == SlotState::DelayedByWallClock,
            overtaken: slot.is_overtaken(),
            seen: slot.flags.is_seen(),
            expires_ms,
            parked: slot.state == SlotState::Parked,
            park_reason: slot.park_reason().into(),
            tenant: share.map_or(0, |share| share.tenant),
            round: share.map_or(0, |share| share.round),
            // A message with a note was returned or is delayed, so it never takes the early return above.
            header_changes: self.notes.header_changes(sequence).map(|changes| Box::new((**changes).clone())),
            schedule_mark: self.notes.schedule_mark(sequence).into(),
            yielded: self.notes.yields.of(sequence),
            past_deliveries: history.to_vec(),
            outbox_entry: if is_leaving { self.outbox.row(slot.state_value) } else { None },
        })
    }
}

/// Writes new pages for the messages of a chunk that are in no page yet. Returns their payload bytes.
fn write_pages(
    number: u64,
    chunk: &mut PackedChunk<Slot, PageMeta>,
    groups: &Groups,
    spans: &RecordSpans,
    rows: &mut RowWriter<'_>,
) -> u64 {
    let mut left = chunk.live() & !chunk.meta.written;
    let mut written = 0;
    while left != 0 {
        let start = u64::from(left.trailing_zeros());
        let mut page = PageRow { first: number * CHUNK + start, ..PageRow::default() };
        let mut bytes = 0;
        for at in bits(left) {
            let slot = chunk.at(at).expect("a live position");
            // An unwritten message without a payload in memory is a subscription's reference. Its topic
            // stores the payload, key and time.
            let is_reference = slot.spilled;
            let group = if is_reference { Bytes::new() } else { groups.key(slot.group) };
            let payload_bytes = if is_reference { 0 } else { slot.payload_bytes as usize };
            let size = payload_bytes + group.len() + MESSAGE_OVERHEAD_BYTES;
            if bytes + size > PAGE_BYTES_MAX && !page.messages.is_empty() {
                break;
            }
            bytes += size;
            written += payload_bytes as u64;
            let enqueued_ms = slot.enqueued_ms;
            let deletes = slot.is_tombstone();
            let priority = slot.priority().cast_unsigned();
            page.messages.push(PageMessage {
                offset: (at - start) as u32,
                payload: chunk.meta.payloads.get(1 << at).cloned().unwrap_or_default(),
                group,
                enqueued_ms: if is_reference { 0 } else { enqueued_ms },
                is_tombstone: deletes,
                priority: if is_reference { 0 } else { priority },
                ..PageMessage::default()
            });
            left &= !(1 << at);
            chunk.meta.written |= 1 << at;
        }
        if !spans.is_empty() {
            for message in &mut page.messages {
                message.span = spans.get(page.first + u64::from(message.offset)).map(Box::new);
            }
        }
        chunk.meta.page_starts |= 1 << start;
        chunk.meta.dirty |= 1 << start; // so that `write_states` looks at the page
        rows.put_page(&page);
    }
    written
}

/// The bit mask of the page that starts at `start`, up to the next start in `pages`.
pub(super) fn page_mask(pages: u64, start: u64) -> u64 {
    let above = u64::MAX << start;
    let next = pages & above & !(1 << start);
    if next == 0 { above } else { above & !(u64::MAX << next.trailing_zeros()) }
}

/// Updates the state rows of a chunk's changed pages, and deletes the pages that have no live message.
fn write_states(
    number: u64,
    chunk: &mut PackedChunk<Slot, PageMeta>,
    states: &StateRows<'_>,
    rows: &mut RowWriter<'_>,
) {
    for start in bits(chunk.meta.page_starts) {
        let mask = page_mask(chunk.meta.page_starts, start) & chunk.meta.written;
        if chunk.meta.dirty & mask == 0 {
            continue;
        }
        let page = number * CHUNK + start;
        let had_state = chunk.meta.state_rows & (1 << start) != 0;
        if chunk.live() & mask == 0 {
            rows.delete_numbered(Table::Pages, page);
            if had_state {
                rows.delete_numbered(Table::PageStates, page);
            }
            chunk.meta.page_starts &= !(1 << start);
            chunk.meta.state_rows &= !(1 << start);
            chunk.meta.written &= !mask;
            chunk.meta.durable &= !mask;
            continue;
        }
        let to_row = |at| states.row((at - start) as u32, number * CHUNK + at, &chunk.at(at)?);
        let messages: Vec<MessageStateRow> = bits(chunk.live() & mask).filter_map(to_row).collect();
        let settled = (mask & !chunk.live()) >> start;
        if settled != 0 || !messages.is_empty() {
            rows.put_numbered(Table::PageStates, page, &PageStateRow { settled, messages });
            chunk.meta.state_rows |= 1 << start;
        } else if had_state {
            rows.delete_numbered(Table::PageStates, page);
            chunk.meta.state_rows &= !(1 << start);
        }
    }
}
