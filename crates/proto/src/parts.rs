//! Maps messages to the parts of a partitioned queue. Parts are numbered from 1.
//!
//! Stored messages depend on all of this, so none of it may ever change.

/// The sequences of part `k` are above `k` times this.
pub const SEQUENCES_PER_PART: u64 = 100_000_000_000_000;
/// A token shifted right by this many bits is the number of its part, minus one.
const TOKEN_SHIFT: u32 = 53;
/// A prime near 2^32 divided by the golden ratio. A CRC alone is linear, and would cluster similar keys.
const SPREAD: u32 = 0x9E37_79B1;

/// The name of a part.
#[must_use]
pub fn name(whole: &str, number: u32, count: u32) -> String {
    format!("{whole}~{number}of{count}")
}

/// The part that a message must go to, or `None` if any part will do.
#[must_use]
pub fn of_message(group: &[u8], deduplication_id: &str, count: u32) -> Option<u32> {
    let key = if group.is_empty() { deduplication_id.as_bytes() } else { group };
    (!key.is_empty()).then(|| of_key(key, count))
}

/// The part for an ordering key or an id.
#[must_use]
pub fn of_key(key: &[u8], count: u32) -> u32 {
    let hash = crc32fast::hash(key).wrapping_mul(SPREAD);
    1 + ((u64::from(hash) * u64::from(count)) >> u32::BITS) as u32
}

/// The only part that may have given this token.
#[must_use]
pub fn of_token(token: u64, count: u32) -> u32 {
    ((token >> TOKEN_SHIFT) as u32 + 1).min(count)
}

/// The only part that may have given this sequence.
#[must_use]
pub fn of_sequence(sequence: u64, count: u32) -> u32 {
    ((sequence / SEQUENCES_PER_PART) as u32).min(count).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_same_part_in_every_version() {
        let parts = |key: &str| [2, 3, 8, 64].map(|count| of_key(key.as_bytes(), count));
        assert_eq!(parts("a"), [2, 3, 8, 63]);
        assert_eq!(parts("customer-17"), [2, 3, 6, 47]);
        assert_eq!(parts("customer-18"), [1, 1, 2, 11]);
        assert_eq!(parts("größe"), [2, 2, 5, 33]);
    }

    #[test]
    fn similar_keys_spread_evenly() {
        let mut counts = [0; 8];
        for number in 0..8_000 {
            counts[of_key(format!("customer-{number}").as_bytes(), 8) as usize - 1] += 1;
        }
        assert!(counts.iter().all(|count| (900..1_100).contains(count)), "{counts:?}");
    }
}
