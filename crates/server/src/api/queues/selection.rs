//! Selects messages of a queue: parked or not, by ordering key, headers, the beginning of the body, time, or
//! sequence.
//!
//! The state machine returns pages of messages, and may not have their payloads in memory. So the conditions
//! are checked here, outside of it.

use phalanx_proto::v1;
use phalanx_state_machine::ids::{QueueUid, Sequence, TimestampMs};
use phalanx_state_machine::machine::{Conditions, Machine, MessagePage, PeekQuery, PeekedMessage};
use tonic::Status;

use super::peek::queue_gone;
use crate::api::messages::limits::{PEEK_BYTES_MAX, PEEK_MESSAGES_MAX};
use crate::replica::Replica;
use crate::replica::payloads::read_messages;
use crate::status;

/// The conditions that a message must meet.
pub(in crate::api) struct Matcher<'a> {
    /// Ordering key. Empty: any.
    pub(in crate::api) group: &'a [u8],
    /// Only parked messages.
    pub(in crate::api) parked: bool,
    selection: v1::Selection,
    conditions: Conditions,
}

/// The matching messages of one page.
pub(in crate::api) struct Matched {
    /// Empty messages, if the payloads were not read.
    pub(in crate::api) messages: Vec<(v1::Message, PeekedMessage)>,
    /// How many messages were scanned.
    pub(in crate::api) looked_at: u64,
    /// Where the next page begins.
    pub(in crate::api) next: Option<Sequence>,
}

impl<'a> Matcher<'a> {
    /// # Errors
    /// `INVALID_ARGUMENT` for a malformed filter, and for too many sequences.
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
        Ok(Self { group, parked, selection, conditions })
    }

    /// Whether every message matches that the state machine returns.
    pub(in crate::api) fn matches_all(&self) -> bool {
        self.selection == v1::Selection::default()
    }

    /// Whether the conditions need the payloads.
    fn needs_payloads(&self) -> bool {
        !self.selection.filter.is_empty() || !self.selection.body_prefix.is_empty()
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
        let page = replica.group.read(|machine| self.scan(machine, uid, from, count_max, bytes_max));
        let page = page.ok_or_else(queue_gone)?;
        let (looked_at, wall) = (page.messages.len() as u64, replica.clock.wall_clock());
        let in_time_range =
            page.messages.into_iter().filter(|seen| self.is_in_time_range(wall.wall_ms(seen.enqueued_ms)));
        let messages = if with_payloads {
            let wanted = in_time_range.map(|seen| (seen.sequence, seen.payload.clone(), seen)).collect();
            let mut found = read_messages(&replica.group, uid, wanted).await?;
            found.retain(|(message, _)| self.matches(message));
            found
        } else {
            in_time_range.map(|seen| (v1::Message::default(), seen)).collect()
        };
        Ok(Matched { messages, looked_at, next: page.next })
    }

    /// A page of the queue, or those messages that the selection names by sequence.
    fn scan(
        &self,
        machine: &Machine,
        uid: QueueUid,
        from: Sequence,
        count_max: usize,
        bytes_max: u64,
    ) -> Option<MessagePage> {
        let group = (!self.group.is_empty()).then_some(self.group);
        let read_page = if self.parked { Machine::parked_page } else { Machine::peek };
        let query = PeekQuery { from, group, count_max, bytes_max };
        if self.selection.sequences.is_empty() {
            return read_page(machine, uid, &query);
        }
        let mut page = MessagePage::default();
        let mut bytes = 0;
        for &sequence in self.selection.sequences.iter().filter(|sequence| **sequence >= from) {
            let found =
                read_page(machine, uid, &PeekQuery { from: sequence, count_max: 1, ..query })?.messages.pop();
            let Some(seen) = found.filter(|seen| seen.sequence == sequence) else { continue };
            bytes += seen.bytes();
            if page.messages.len() >= count_max || (!page.messages.is_empty() && bytes > bytes_max) {
                page.next = Some(sequence);
                break;
            }
            page.messages.push(seen);
        }
        Some(page)
    }

    fn is_in_time_range(&self, enqueued_ms: TimestampMs) -> bool {
        let v1::Selection { sent_from_ms, sent_until_ms, .. } = self.selection;
        enqueued_ms >= sent_from_ms && (sent_until_ms == 0 || enqueued_ms < sent_until_ms)
    }

    fn matches(&self, message: &v1::Message) -> bool {
        message.body.starts_with(&self.selection.body_prefix)
            && (self.selection.filter.is_empty() || {
                let headers = message.headers.clone().into_iter().collect();
                self.conditions.matches(&message.routing_key, &headers)
            })
    }
}
