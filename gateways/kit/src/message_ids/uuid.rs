//! The form of message ids.
//!
//! An id must be a UUID, and must be the same for every receive. So it is made of the uid of the queue and
//! the sequence of the message: nothing has to be stored, and a suppressed duplicate has the id of the
//! original. Version 8 of RFC 9562 leaves 122 bits: 64 for the uid, 58 for the sequence.

/// Bits of a sequence that fit.
const SEQUENCE_BITS: u32 = 58;

/// The id of the message with this sequence in the queue with this uid.
pub(super) fn message_id(queue_uid: u64, sequence: u64) -> String {
    let sequence = sequence & ((1 << SEQUENCE_BITS) - 1);
    uuid(u128::from(queue_uid) << SEQUENCE_BITS | u128::from(sequence))
}

/// A UUID of version 8 with these 122 bits.
#[must_use]
pub fn uuid(bits: u128) -> String {
    let high = bits >> 74 & 0xFFFF_FFFF_FFFF;
    let middle = bits >> 62 & 0xFFF;
    let low = bits & ((1 << 62) - 1);
    let digits = format!("{:032x}", high << 80 | 8 << 76 | middle << 64 | 0b10 << 62 | low);
    format!("{}-{}-{}-{}-{}", &digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ids_are_uuids_of_version_8_and_differ_by_queue_and_sequence() {
        let (uids, sequences) = ([0, 1, u64::MAX], [1, 2, (1 << SEQUENCE_BITS) - 1]);
        let ids: BTreeSet<String> = uids
            .iter()
            .flat_map(|uid| sequences.iter().map(|sequence| message_id(*uid, *sequence)))
            .collect();
        assert_eq!(ids.len(), 9);
        for id in &ids {
            assert_eq!((id.len(), &id[14..15]), (36, "8"), "{id}");
            assert!(matches!(&id[19..20], "8" | "9" | "a" | "b"), "{id}");
        }
        assert_eq!(message_id(1, 2), "00000000-0000-8000-8400-000000000002");
    }
}
