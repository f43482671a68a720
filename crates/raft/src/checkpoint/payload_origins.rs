//! Maps the large payloads of a checkpoint to the log entries in which they arrived. The checkpoint store can
//! then point to the WAL's bytes instead of writing them again (docs/adr/0091).
//!
//! A payload is a slice of its entry's buffer, so its address identifies the entry and the offset. Entries
//! are referenced weakly: one whose messages are settled is freed, and a later allocation at the same address
//! is not mistaken for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_state_machine::limits::LARGE_PAYLOAD_BYTES_MIN;
use phalanx_storage::checkpoint::LoggedBody;
use phalanx_storage::wal::LogPosition;

/// The maximum number of entries tracked between two checkpoints. The payloads of further entries are copied.
const ENTRIES_MAX: usize = 16 * 1024;

/// The large entries that a group has applied since its last checkpoint.
#[derive(Default)]
pub(crate) struct PayloadOrigins(Mutex<Vec<(LogPosition, Weak<Bytes>)>>);

/// Owns an entry's buffer on behalf of all its slices, so that the weak reference dies with the last slice.
struct TrackedBody(Arc<Bytes>);

impl AsRef<[u8]> for TrackedBody {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl PayloadOrigins {
    /// Tracks an entry's body if it is large. Returns the same bytes, from which the caller must decode the
    /// entry.
    pub(crate) fn track(&self, position: LogPosition, body: Bytes) -> Bytes {
        let mut entries = self.0.lock();
        if body.len() < LARGE_PAYLOAD_BYTES_MIN || entries.len() >= ENTRIES_MAX {
            return body;
        }
        let body = Arc::new(body);
        entries.push((position, Arc::downgrade(&body)));
        Bytes::from_owner(TrackedBody(body))
    }

    /// Finds the entry of each payload of a checkpoint. `payloads` and the result are keyed by row. Stops
    /// tracking the entries up to `index`, which the checkpoint covers.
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
        // The only candidate is the last entry that starts at or before the payload. `within` checks the end.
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
