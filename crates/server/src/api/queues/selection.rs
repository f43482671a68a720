//! Selects messages of a queue: by state, ordering key, headers, body, time, or sequence.
//!
//! The state machine returns pages of messages, and may not have their payloads in memory. So the conditions
//! are checked here, outside of it.

use memchr::memmem::Finder;
use phalanx_proto::v1;
use phalanx_state_machine::ids::{QueueUid, Sequence, TimestampMs};
use phalanx_state_machine::machine::{Conditions, PeekQuery, PeekScope, PeekedMessage, StateFilter};
use phalanx_state_machine::wall_clock::WallClock;
use tonic::Status;

use super::peek::queue_gone;
use crate::api::messages::limits::{PEEK_BYTES_MAX, PEEK_MESSAGES_MAX};
use crate::convert::topics::meets;
use crate::replica::Replica;
use crate::replica::payload_headers;
use crate::replica::payloads::{ReadPurpose, read_messages};
use crate::status;

/// The conditions that a message must meet.
pub(in crate::api) struct Matcher<'a> {
    /// Ordering key. Empty: any.
    group: &'a [u8],
    state: Option<StateFilter>,
    /// Pages go by falling sequence.
    pub(in crate::api) newest_first: bool,
    selection: v1::Selection,
    conditions: Conditions,
}

/// The matching messages of one page.
pub(in crate::api) struct Matched {
    /// Empty messages, if the payloads were not read.
    pub(in crate::api) messages: Vec<(v1::Message, PeekedMessage)>,
    /// The messages that were scanned, in order.
    pub(in crate::api) scanned: Vec<Sequence>,
    /// The total size of the scanned messages, bytes.
    pub(in crate::api) scanned_bytes: u64,
    /// Where the next page begins.
    pub(in crate::api) next: Option<Sequence>,
}

impl<'a> Matcher<'a> {
    /// Validates a selection, and parses its filter.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a malformed filter, too many sequences, and a state that cannot be selected.
    pub(in crate::api) fn new(
        group: &'a [u8],
        parked: bool,
        selection: Option<&v1::Selection>,
    ) -> Result<Self, Status> {
        let mut selection = selection.cloned().unwrap_or_default();
        if selection.sequences.len() > PEEK_MESSAGES_MAX as usize {
            let text = format!("{}, at most {PEEK_MESSAGES_MAX}", selection.sequences.len());
            return Err(status::invalid("selection.sequences", text));
        }
        selection.sequences.sort_unstable();
        selection.sequences.dedup();
        let conditions = Conditions::parse("", &selection.filter);
        let conditions = conditions.map_err(|why| status::invalid("selection", why))?;
        let state = state_filter(std::mem::take(&mut selection.state), parked)?;
        Ok(Self { group, state, newest_first: false, selection, conditions })
    }

    /// Whether every message matches that the state machine returns.
    pub(in crate::api) fn matches_all(&self) -> bool {
        self.selection == v1::Selection::default()
    }

    /// Whether the conditions need the payloads.
    fn needs_payloads(&self) -> bool {
        !self.selection.filter.is_empty()
            || !self.selection.body_prefix.is_empty()
            || !self.selection.body_contains.is_empty()
    }

    /// Scans at most `count_max` messages from the sequence `from` on, and no more payload bytes than one
    /// answer may have. `with_payloads` reads the payloads even if no condition needs them.
    ///
    /// # Errors
    /// `QUEUE_GONE`; `UNAVAILABLE` when a body could not be read back.
    pub(in crate::api) async fn page(
        &self,
        replica: &Replica,
        uid: QueueUid,
        from: Sequence,
        count_max: usize,
        with_payloads: bool,
    ) -> Result<Matched, Status> {
        let with_payloads = with_payloads || self.needs_payloads();
        let bytes_max = if with_payloads { PEEK_BYTES_MAX } else { u64::MAX };
        let query =
            PeekQuery { from, group: (!self.group.is_empty()).then_some(self.group), count_max, bytes_max };
        let scope = PeekScope {
            newest_first: self.newest_first,
            state: self.state,
            sequences: &self.selection.sequences,
        };
        let page =
            replica.group.read(|machine| machine.peek_in(uid, &query, &scope)).ok_or_else(queue_gone)?;
        let scanned = page.messages.iter().map(|seen| seen.sequence).collect();
        let scanned_bytes = page.messages.iter().map(PeekedMessage::bytes).sum();
        let wall = replica.clock.wall_clock();
        let in_time_range =
            page.messages.into_iter().filter(|seen| self.is_in_time_range(wall.wall_ms(seen.enqueued_ms)));
        let messages = if with_payloads {
            let wanted = in_time_range.map(|seen| (seen.sequence, seen.payload.clone(), seen)).collect();
            let mut found = read_messages(&replica.group, uid, wanted, ReadPurpose::Look).await?;
            for (message, seen) in &mut found {
                payload_headers::change(message, seen.header_changes.as_deref());
            }
            let part = Finder::new(&self.selection.body_contains);
            found.retain(|(message, seen)| {
                self.matches(message, seen, wall) && part.find(&message.body).is_some()
            });
            found
        } else {
            in_time_range.map(|seen| (v1::Message::default(), seen)).collect()
        };
        Ok(Matched { messages, scanned, scanned_bytes, next: page.next })
    }

    fn is_in_time_range(&self, enqueued_ms: TimestampMs) -> bool {
        let v1::Selection { sent_from_ms, sent_until_ms, .. } = self.selection;
        enqueued_ms >= sent_from_ms && (sent_until_ms == 0 || enqueued_ms < sent_until_ms)
    }

    fn matches(&self, message: &v1::Message, seen: &PeekedMessage, wall: WallClock) -> bool {
        message.body.starts_with(&self.selection.body_prefix)
            && (self.selection.filter.is_empty() || meets(&self.conditions, message.clone(), seen, wall))
    }
}

/// Whether an older node would ignore a condition, and so select too much.
pub(in crate::api) fn needs_take_level(selection: &v1::Selection) -> bool {
    !selection.body_contains.is_empty() || selection.state != 0
}

fn state_filter(state: i32, parked: bool) -> Result<Option<StateFilter>, Status> {
    let refused = |why| Err(status::invalid("selection.state", why));
    match v1::PeekedState::try_from(state) {
        Ok(v1::PeekedState::Unspecified) => Ok(parked.then_some(StateFilter::Parked)),
        Ok(v1::PeekedState::Parked) => Ok(Some(StateFilter::Parked)),
        Ok(v1::PeekedState::Leaving) | Err(_) => refused("must be ready, delayed, leased or parked"),
        Ok(_) if parked => refused("must be parked, since only parked messages are asked for"),
        Ok(v1::PeekedState::Ready) => Ok(Some(StateFilter::Ready)),
        Ok(v1::PeekedState::Delayed) => Ok(Some(StateFilter::Delayed)),
        Ok(v1::PeekedState::Leased) => Ok(Some(StateFilter::Leased)),
    }
}
