//! Keeps a content header within one frame, since other protocols allow more headers than a frame holds. A
//! client that gets an oversized frame closes its connection, and so would every client that gets the message
//! after it.

use std::cmp::Reverse;

use super::headers::OF_BROKER;
use crate::codec::{FieldTable, FieldValue, Properties};
use crate::limits::FRAME_BYTES_MAX;

/// What the largest frame holds after its own 8 bytes and the 12 of a content header.
pub(super) const FRAMED_PROPERTIES_BYTES_MAX: usize = FRAME_BYTES_MAX as usize - 20;
/// The header that says how many others a consumer does not get.
const OMITTED: &str = "x-phalanx-omitted-headers";

/// Leaves out the largest headers of properties that no publisher could have sent in a frame. Those of a
/// publisher stay whole, as in RabbitMQ, even if `x-death` takes them beyond the frame.
pub(crate) fn fit_into_frame(properties: &mut Properties) {
    if properties.headers.is_none() {
        return;
    }
    let mut bytes = properties.to_bytes().len();
    // The gateway puts its own address in place of that for direct replies.
    let reply_bytes = properties.reply_to.as_deref().map_or(0, <[u8]>::len);
    let Some(table) = properties.headers.as_mut().filter(|_| bytes > FRAMED_PROPERTIES_BYTES_MAX) else {
        return;
    };
    let is_added = |(name, _): &&(String, FieldValue)| {
        matches!(name.as_str(), "x-delay" | "x-stream-offset")
            || (name.starts_with("x-") && OF_BROKER.contains(&name.as_str()))
    };
    let added_bytes: usize = table.0.iter().filter(is_added).map(entry_bytes).sum();
    if bytes <= FRAMED_PROPERTIES_BYTES_MAX + added_bytes + reply_bytes {
        return;
    }
    bytes += entry_bytes(&(OMITTED.to_owned(), 0.into()));
    table.0.sort_by_cached_key(|entry| Reverse(entry_bytes(entry)));
    let mut omitted_count = 0_i64;
    table.0.retain(|entry| {
        let fits = bytes <= FRAMED_PROPERTIES_BYTES_MAX;
        if !fits {
            bytes -= entry_bytes(entry);
            omitted_count += 1;
        }
        fits
    });
    table.set(OMITTED, omitted_count);
}

fn entry_bytes(entry: &(String, FieldValue)) -> usize {
    FieldTable(vec![entry.clone()]).to_bytes().len() - FieldTable::default().to_bytes().len()
}
