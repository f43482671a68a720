//! Replaces a page row that has failed its checksum before the machine was loaded.
//!
//! Without the machine, nothing says which of the page's bodies are intact. So all are given up, and their
//! messages stay as lost ones, to which state rows, leases and subscriptions can still refer.

use bytes::Bytes;
use prost::Message as _;

use crate::ids::Sequence;
use crate::limits::{GROUP_KEY_BYTES_MAX, PRIORITY_MAX};
use crate::queue::body_bytes;
use crate::queue::collections::seq_map::CHUNK;
use crate::rows::{LostBody, PageMessage, PageRow};

/// The row that stands in for the damaged page at `first`, which has no message from `end` on. Its messages
/// are only a guess, also where the remains decode.
#[must_use]
pub fn replacement_page(first: Sequence, end: Sequence, remains: &Bytes) -> Bytes {
    let count = end.saturating_sub(first).min(CHUNK - first % CHUNK) as u32;
    let decoded = PageRow::decode(remains.clone()).ok();
    // A damaged tag or length makes the decoder skip fields, which the encoding then lacks.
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
        one.offset < count && one.group.len() <= GROUP_KEY_BYTES_MAX && one.priority <= PRIORITY_MAX
    };
    page.messages.first().is_some_and(|message| message.offset == 0)
        && page.messages.is_sorted_by(|one, next| one.offset < next.offset)
        && page.messages.iter().all(fits)
}

/// Every message that the page can have had. A group of its own fits any state, and holds up no other.
fn guess(first: Sequence, count: u32) -> PageRow {
    let message = |offset: u32| PageMessage {
        offset,
        group: format!("~lost.{}", first + u64::from(offset)).into(),
        ..PageMessage::default()
    };
    PageRow { first, messages: (0..count).map(message).collect() }
}
