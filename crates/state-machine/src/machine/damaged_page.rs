//! Builds a replacement for a page (a checkpoint row of messages) that failed its checksum before the machine
//! was loaded.
//!
//! The hashes that could show which bodies are intact are only in a loaded machine. So all bodies are given
//! up. Their messages stay, marked as lost, because state rows, leases and subscriptions may still refer to
//! them.

use bytes::Bytes;
use prost::Message as _;

use crate::command::priority;
use crate::ids::Sequence;
use crate::limits::GROUP_KEY_BYTES_MAX;
use crate::queue::body_bytes;
use crate::queue::collections::seq_map::CHUNK;
use crate::rows::{LostBody, PageMessage, PageRow};

/// Builds the row that replaces the damaged page at `first`, whose sequences are all below `end`. The list of
/// messages is only a guess, even if the damaged bytes (`remains`) still decode.
#[must_use]
pub fn replacement_page(first: Sequence, end: Sequence, remains: &Bytes) -> Bytes {
    let count = end.saturating_sub(first).min(CHUNK - first % CHUNK) as u32;
    let decoded = PageRow::decode(remains.clone()).ok();
    // A damaged tag or length makes the decoder skip fields. Encoding the page again detects that.
    let decoded = decoded.filter(|page| page.first == first && page.encode_to_vec() == remains[..]);
    let mut page = decoded.filter(|page| is_plausible(page, count)).unwrap_or_else(|| guess(first, count));
    for message in page.messages.iter_mut().filter(|one| !one.is_settled && one.lost.is_none()) {
        let payload = std::mem::take(&mut message.payload);
        let lost = LostBody { hash: 0, bytes: payload.len() as u32, body_bytes: body_bytes(&payload) };
        message.lost = Some(Box::new(lost));
    }
    page.encode_to_vec().into()
}

fn is_plausible(page: &PageRow, count: u32) -> bool {
    let fits = |one: &PageMessage| {
        one.offset < count && one.group.len() <= GROUP_KEY_BYTES_MAX && priority::is_valid(one.priority)
    };
    page.messages.first().is_some_and(|message| message.offset == 0)
        && page.messages.is_sorted_by(|one, next| one.offset < next.offset)
        && page.messages.iter().all(fits)
}

/// A page with every sequence that the damaged one can have had. Each message gets an ordering group of its
/// own, which is consistent with any state row and blocks no other message.
fn guess(first: Sequence, count: u32) -> PageRow {
    let message = |offset: u32| PageMessage {
        offset,
        group: format!("~lost.{}", first + u64::from(offset)).into(),
        ..PageMessage::default()
    };
    PageRow { first, messages: (0..count).map(message).collect() }
}
