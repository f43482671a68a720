//! Finds the entries that the large payloads of a checkpoint came with.
//!
//! A payload is a slice of its entry's memory, so its address tells the entry and the offset. Entries are
//! held weakly: one whose messages are settled is freed, and whatever gets its address next is not taken for
//! it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_state_machine::limits::LARGE_PAYLOAD_BYTES_MIN;
use phalanx_storage::checkpoint::LoggedBody;
use phalanx_storage::wal::LogPosition;

/// Entries that are tracked between two checkpoints. The payloads of further ones are copied.
const ENTRIES_MAX: usize = 16 * 1024;

/// The large entries that a group has applied since its last checkpoint.
#[derive(Default)]
pub(crate) struct PayloadOrigins(Mutex<Vec<(LogPosition, Weak<Bytes>)>>);

struct TrackedBody(Arc<Bytes>);

impl AsRef<[u8]> for TrackedBody {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl PayloadOrigins {
    /// Returns the same bytes, to decode the entry from.
    pub(crate) fn track(&self, position: LogPosition, body: Bytes) -> Bytes {
        let mut entries = self.0.lock();
        if body.len() < LARGE_PAYLOAD_BYTES_MIN || entries.len() >= ENTRIES_MAX {
            return body;
        }
        let body = Arc::new(body);
        entries.push((position, Arc::downgrade(&body)));
        Bytes::from_owner(TrackedBody(body))
    }

    /// Finds the payloads of a checkpoint, by the keys of their rows. Forgets the entries up to its index.
    pub(crate) fn take(
        &self,
        group: u64,
        index: u64,
        payloads: Vec<(Bytes, Bytes)>,
    ) -> BTreeMap<Bytes, LoggedBody> {
        let mut by_address = BTreeMap::new();
        for (position, body) in self.0.lock().extract_if(.., |(position, _)| position.1 <= index) {
            by_address.extend(body.upgrade().map(|body| (body[..].as_ptr().addr(), (position, body))));
        }
        let find = |(key, payload): (Bytes, Bytes)| {
            let (_, (position, body)) = by_address.range(..=payload.as_ptr().addr()).next_back()?;
            Some((key, LoggedBody::within(group, *position, body, &payload)?))
        };
        payloads.into_iter().filter_map(find).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_of_an_entry_is_found_and_an_equal_copy_is_not() {
        let origins = PayloadOrigins::default();
        let slice = origins.track((1, 1), vec![7; 5_000].into()).slice(10..);
        let later = origins.track((1, 2), vec![7; 5_000].into());
        let payloads = vec![("copy".into(), Bytes::copy_from_slice(&slice)), ("slice".into(), slice)];
        assert_eq!(origins.take(1, 1, payloads).into_keys().collect::<Vec<_>>(), ["slice"]);
        assert_eq!(origins.take(1, 2, vec![("later".into(), later)]).len(), 1);
    }

    #[test]
    fn tracking_keeps_no_entry_in_memory() {
        let origins = PayloadOrigins::default();
        let body = Bytes::from(vec![7; 5_000]);
        drop(origins.track((1, 1), body.clone()));
        assert!(body.is_unique());
    }
}
