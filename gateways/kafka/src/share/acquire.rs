//! Acquires records of one partition in three steps: read the store, read the records, lease them.
//!
//! Leasing comes last, so a record that does not fit the response or cannot be read uses up no delivery.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_client::limits::RECEIVE_MESSAGES_MAX;
use phalanx_client::{EndReason, Error, FetchedMessage, Id, LogBounds, MessageState, PeekState};

use super::api::Readable;
use super::dead_letters;
use super::partition::{FetchLock, Lease};
use super::progress::begin;
use super::reader::{Next, RecordReader, end_of};
use super::redelivery::{Demand, select};
use super::store::{Pending, Position, PositionRow, Reference, decode};
use crate::codec::messages::AcquiredRecords;
use crate::connection::Session;
use crate::error::Refusal;
use crate::group_configs::GroupConfig;

/// The polling interval while records are locked. Nothing notifies a gateway of locks that expire or are
/// released elsewhere.
const LOCKED_POLL: Duration = Duration::from_millis(500);
/// The polling interval while no record is in flight. Then only an offset reset can make a record available
/// without a new one arriving.
const EMPTY_POLL: Duration = Duration::from_secs(10);
/// Maximum references in one append. A larger batch is delivered in parts.
const REFERENCES_MAX: usize = 10_000;
/// Maximum size of a reference in a call, and the maximum overhead of a record in a batch.
const OVERHEAD_BYTES: usize = 64;

/// The records between a group's start offset and its position, as far as one fetch needs to know them.
pub(super) struct Window<'a> {
    pub(super) source: &'a Readable,
    lock: FetchLock<'a>,
    config: &'a GroupConfig,
    position: Position,
    bounds: LogBounds,
    /// The number of offsets that the window spans.
    length: u64,
    ready: Vec<Pending>,
}

/// Records that were read for a fetch.
#[derive(Default)]
pub(super) struct Offer {
    pub(super) batches: Vec<u8>,
    /// Whether a limit ended the read, so that waiting would not add records.
    pub(super) is_full: bool,
    /// The sequences and offsets of the offered records that already have references.
    known: Vec<(u64, u64)>,
    /// The sequences of references whose records were deleted, compacted away or aborted.
    gone: BTreeMap<u64, EndReason>,
    new: Vec<Reference>,
    next_offset: u64,
    /// Maximum records to lease. The rest of a batch gets references too, and waits for the next fetch.
    leases_max: usize,
}

/// The messages of a response.
struct Collected {
    messages: Vec<FetchedMessage>,
    bytes_left: usize,
}

impl<'a> Window<'a> {
    pub(super) async fn read(
        session: &Session,
        group: &str,
        config: &'a GroupConfig,
        (source, lock): (&'a Readable, FetchLock<'a>),
        demand: Demand,
    ) -> Result<Self, Refusal> {
        let store = &source.partition.store;
        source.partition.limit_deliveries(config.delivery_count_max).await?;
        let position = match store.position().await? {
            Some(position) => position,
            None => Box::pin(begin(session, group, source)).await?,
        };
        let next_offset = position.row.next_offset;
        let log = session.client.log(&source.log).uncommitted();
        let (first, bounds) =
            tokio::try_join!(store.pending(position.sequences(), None, 1), log.wait(0, Duration::ZERO))?;
        if next_offset < bounds.first_offset {
            session.gateway.note_gaps(vec![(source.topic.name.clone(), source.id.1)]).await;
        }
        let start_offset = first.first().map_or(next_offset, |first| first.reference.offset);
        source.partition.leases.lock().retain(|offset, _| (start_offset..next_offset).contains(offset));

        let is_ready = Some(MessageState::Ready);
        let sequences = first.first().map_or(position.sequence, |first| first.sequence)..position.sequence;
        let mut ready = store.pending(sequences, is_ready, demand.records_max).await?;
        if let Some(last) = ready.last().filter(|_| !demand.is_strict && ready.len() == demand.records_max) {
            ready.extend(store.pending(last.sequence + 1..last.run_end(), is_ready, usize::MAX).await?);
        }
        let length = next_offset.saturating_sub(start_offset);
        let window = Self { source, lock, config, position, bounds, length, ready };
        let is_leaving = first.first().is_some_and(|first| matches!(first.state, PeekState::Leaving));
        if is_leaving && window.room() == 0 && window.ready.is_empty() {
            // An error ends a fetch immediately, so without the idle period its member would spin.
            Box::pin(dead_letters::check_room(&store.own)).await.inspect_err(|_| window.note_idle())?;
        }
        Ok(window)
    }

    /// The offset before which the group may read.
    fn end_offset(&self) -> u64 {
        if self.config.reads_committed { self.bounds.stable_offset } else { self.bounds.end_offset }
    }

    /// An upper bound on the records that a fetch could acquire.
    pub(super) fn available_count(&self) -> usize {
        let unread = self.end_offset().saturating_sub(self.position.row.next_offset);
        self.ready.len() + unread.min(self.room()) as usize
    }

    pub(super) fn note_idle(&self) {
        let time = if self.length == 0 && self.available_count() == 0 { EMPTY_POLL } else { LOCKED_POLL };
        self.lock.note_idle(time, (self.room() > 0).then_some(self.bounds));
    }

    /// Reads the records to offer, without leasing them. The first batch is included whatever its size.
    pub(super) async fn offer(
        &self,
        session: &Session,
        demand: Demand,
        bytes_max: usize,
    ) -> Result<Offer, Error> {
        let Readable { topic, id: (_, index), .. } = self.source;
        let mut reader = RecordReader::new(&session.client, topic, *index, self.config.reads_committed);
        let mut collected = Collected { messages: Vec::new(), bytes_left: bytes_max };
        let (count, is_full) = select(&self.ready, demand, self.config.delivery_count_max);
        let mut offer = Offer {
            is_full,
            next_offset: self.position.row.next_offset,
            leases_max: if demand.is_strict { demand.records_max } else { usize::MAX },
            ..Offer::default()
        };
        for Pending { sequence, reference, .. } in &self.ready[..count] {
            match reader.seek(reference.offset).await? {
                Next::Record(offset, _) | Next::End(offset) if offset > reference.offset => {
                    let is_removed = reference.offset < self.bounds.first_offset;
                    let reason = if is_removed { EndReason::Retention } else { EndReason::Superseded };
                    offer.gone.insert(*sequence, reason);
                }
                Next::Record(offset, message) if collected.add(&message) => {
                    offer.known.push((*sequence, offset))
                }
                _ => {
                    offer.is_full = true;
                    break;
                }
            }
        }
        let wanted = demand.records_max.saturating_sub(count).min(self.room() as usize);
        let new_max = (session.gateway.settings.call_bytes_max() / OVERHEAD_BYTES).min(REFERENCES_MAX);
        let mut run = Vec::new();
        while !offer.is_full && offer.next_offset < self.end_offset() {
            let taken = offer.new.len() + run.len();
            if taken >= wanted.min(new_max) {
                offer.is_full = true;
                break;
            }
            match reader.seek(offer.next_offset).await? {
                Next::End(offset) => {
                    offer.next_offset = offset;
                    break;
                }
                Next::Record(offset, message) if collected.add(&message) => {
                    offer.next_offset = end_of(&message).min(offset + (new_max - taken) as u64);
                    run.extend(offset..offer.next_offset);
                }
                Next::Record(..) => offer.is_full = true,
            }
            if run.len() >= demand.run_length {
                offer.add_run(&mut run);
            }
        }
        offer.add_run(&mut run);
        offer.batches = reader.to_batches(collected.messages);
        Ok(offer)
    }

    /// Leases those records of an offer that no other gateway has taken meanwhile.
    pub(super) async fn lease(&self, offer: &Offer, holder: Id) -> Result<Vec<AcquiredRecords>, Error> {
        let store = &self.source.partition.store;
        store.discard(&offer.gone).await?;
        let mut wanted = offer.known.clone();
        let advances = offer.next_offset > self.position.row.next_offset;
        if advances {
            let row = PositionRow { next_offset: offer.next_offset, ..self.position.row };
            if let Some(first) = store.append(Some(&self.position), &offer.new, row).await? {
                wanted.extend((first..).zip(offer.new.iter().map(|one| one.offset)));
            }
        }
        wanted.truncate(offer.leases_max);
        let mut acquired = Vec::new();
        for page in wanted.chunks(RECEIVE_MESSAGES_MAX as usize) {
            match self.receive(page, holder, &mut acquired).await {
                Ok(()) => {}
                Err(error) if acquired.is_empty() => return Err(error),
                // Records that are already leased must reach the member. The rest waits for the next fetch.
                Err(_) => break,
            }
        }
        if acquired.is_empty() && !advances && offer.gone.is_empty() {
            self.note_idle();
        }
        Ok(acquired)
    }

    async fn receive(
        &self,
        wanted: &[(u64, u64)],
        holder: Id,
        acquired: &mut Vec<AcquiredRecords>,
    ) -> Result<(), Error> {
        let partition = &self.source.partition;
        let sequences = wanted.iter().map(|(sequence, _)| *sequence).collect();
        let received = partition.store.lease(holder, sequences, Some(self.config.lock_duration)).await?;
        let mut leases = partition.leases.lock();
        for one in received {
            let Reference { offset, .. } = decode(&one.message)?;
            // The store may have been recreated with other records. A member would discard an acquired offset
            // that is missing from the response.
            if wanted.binary_search(&(one.sequence, offset)).is_err() {
                continue;
            }
            leases.insert(offset, Lease { holder, token: one.token });
            let offset = offset as i64;
            let delivery_count = one.attempt as i16;
            match acquired.last_mut() {
                Some(last) if last.last_offset + 1 == offset && last.delivery_count == delivery_count => {
                    last.last_offset = offset;
                }
                _ => acquired.push(AcquiredRecords {
                    first_offset: offset,
                    last_offset: offset,
                    delivery_count,
                }),
            }
        }
        Ok(())
    }

    /// The number of offsets by which the window may grow. As in Kafka, the last batch may exceed it.
    fn room(&self) -> u64 {
        u64::from(self.config.record_locks_max).saturating_sub(self.length)
    }
}

impl Offer {
    fn add_run(&mut self, offsets: &mut Vec<u64>) {
        let run_length = offsets.len() as u32;
        let to_reference = |(run_index, offset)| Reference { offset, run_index, run_length };
        self.new.extend((0..).zip(offsets.drain(..)).map(to_reference));
    }
}

impl Collected {
    /// Adds a message if it fits, and returns whether the response contains it.
    fn add(&mut self, fetched: &FetchedMessage) -> bool {
        let bytes = fetched.message.size() + OVERHEAD_BYTES;
        match self.messages.last() {
            Some(last) if last.offset == fetched.offset => true,
            Some(_) if bytes > self.bytes_left => false,
            _ => {
                self.bytes_left = self.bytes_left.saturating_sub(bytes);
                self.messages.push(fetched.clone());
                true
            }
        }
    }
}
