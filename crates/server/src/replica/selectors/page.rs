//! The selector task's read access to its queue: the queue's state, and pages of decoded messages.

use std::ops::Range;
use std::sync::Arc;

use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::{PeekQuery, PeekScope, PeekedMessage, ScannedMessage, SelectorView};
use tonic::Status;

use crate::replica::Replica;
use crate::replica::payloads::{ReadPurpose, is_placeholder, read_payloads};

/// Maximum number of messages in one page.
pub(super) const PAGE_MESSAGES_MAX: usize = 2_048;
/// Maximum payload bytes in one page.
const PAGE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Reads one queue from the leader's replica.
pub(super) struct QueueReader {
    pub(super) replica: Arc<Replica>,
    pub(super) uid: QueueUid,
}

/// Messages that were read together, in order of sequence.
#[derive(Default)]
pub(super) struct Page {
    /// The sequences that the page covers. It has all requested messages in this range, except those that no
    /// replica can read.
    pub(super) range: Range<Sequence>,
    pub(super) messages: Vec<ScannedMessage>,
}

impl QueueReader {
    /// Calls `read` under the state machine's lock. Fails with `NOT_LEADER` if the queue is not on this shard
    /// any more.
    pub(super) fn view<R>(&self, read: impl FnOnce(&SelectorView<'_>) -> R) -> Result<R, Status> {
        let result = self.replica.group.read(|machine| machine.selector_view(self.uid).as_ref().map(read));
        result.ok_or_else(|| self.replica.not_leader())
    }

    /// Reads the first page of messages in `range`. If `sequences` is not empty, only those messages are
    /// read; they must be in ascending order.
    pub(super) async fn page(&self, range: Range<Sequence>, sequences: &[Sequence]) -> Result<Page, Status> {
        let query = PeekQuery {
            from: range.start,
            group: None,
            count_max: PAGE_MESSAGES_MAX,
            bytes_max: PAGE_BYTES_MAX,
        };
        let found = self.replica.group.read(|machine| {
            let view = machine.selector_view(self.uid)?;
            let page = machine.peek_in(self.uid, &query, &PeekScope { sequences, ..PeekScope::default() })?;
            let wanted = |seen: PeekedMessage| {
                let priority = view.priority_of(seen.sequence).filter(|_| seen.sequence < range.end)?;
                Some((seen.sequence, seen.payload.clone(), (seen, priority)))
            };
            Some((page.messages.into_iter().filter_map(wanted).collect(), page.next))
        });
        let (wanted, next) = found.ok_or_else(|| self.replica.not_leader())?;
        let read = read_payloads(&self.replica.group, self.uid, wanted, ReadPurpose::Look).await?;
        let wall = self.replica.clock.wall_clock();
        let messages = read.into_iter().filter_map(|(_, payload, (seen, priority))| {
            ScannedMessage::decode(
                &seen,
                priority,
                &payload.filter(|payload| !is_placeholder(payload))?,
                wall,
            )
        });
        let end = next.map_or(range.end, |next| next.min(range.end));
        Ok(Page { range: range.start..end, messages: messages.collect() })
    }
}
