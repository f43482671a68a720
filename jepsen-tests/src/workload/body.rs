//! Bodies of messages. Each carries its number, and a large one shows whether any of its bytes has changed.

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

/// A message is large if its number is a multiple of this. It is odd, because even and odd numbers go to
/// different subscriptions.
const LARGE_EVERY: u64 = 17;
/// Size of such a body, bytes. A checkpoint keeps values of 2 KiB and more in its value log.
const LARGE_BYTES: usize = 3 * 1024;
/// The filling of a large body repeats after this many bytes.
const PATTERN_BYTES: usize = 64;
/// What a body reads as that was changed on its way. No message has this number.
pub const DAMAGED: u64 = u64::MAX;

/// The body of a message: mostly its number alone.
pub fn body_of(value: u64) -> Vec<u8> {
    if value.is_multiple_of(LARGE_EVERY) { large_body(value, LARGE_BYTES) } else { value.to_string().into() }
}

/// A body of `bytes`: its number, its size, and a filling that follows from the number.
pub fn large_body(value: u64, bytes: usize) -> Vec<u8> {
    let mut pattern = [0; PATTERN_BYTES];
    SmallRng::seed_from_u64(value).fill_bytes(&mut pattern);
    let mut body = format!("{value} {bytes} ").into_bytes();
    body.extend_from_slice(&pattern.repeat(bytes.div_ceil(PATTERN_BYTES)));
    body.truncate(bytes);
    body
}

/// The number that a body carries, or [`DAMAGED`]. `None`: no client has numbered it.
pub fn value_in(body: &[u8]) -> Option<u64> {
    if body.len() < LARGE_BYTES {
        return number(body);
    }
    let value = body.split(|byte| *byte == b' ').next().and_then(number);
    Some(value.filter(|value| body == large_body(*value, body.len())).unwrap_or(DAMAGED))
}

/// The number that these digits spell.
pub fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_body_gives_its_number_back() {
        assert_eq!(body_of(LARGE_EVERY).len(), LARGE_BYTES);
        for value in 1..3 * LARGE_EVERY {
            assert_eq!(value_in(&body_of(value)), Some(value));
        }
    }

    #[test]
    fn a_large_body_with_a_flipped_bit_or_another_length_is_damaged() {
        let body = large_body(1234, 2 * LARGE_BYTES);
        for at in [0, 3, 4, 6, 100, body.len() - 1] {
            let mut flipped = body.clone();
            flipped[at] ^= 1;
            assert_eq!(value_in(&flipped), Some(DAMAGED), "byte {at}");
        }
        assert_eq!(value_in(&body[..body.len() - 1]), Some(DAMAGED));
    }
}
