//! Lock tokens. A token holds everything that a settlement needs except the entity, so it works on any link
//! and any node.

use bytes::Bytes;
use phalanx_client::{Client, Id};

/// The upper half of the ids of this gateway's consumers. No token can name a consumer of another protocol.
const CONSUMER_ID_PREFIX: u128 = u128::from_be_bytes(*b"sb-locks\0\0\0\0\0\0\0\0");
/// Marks a fencing token whose three lowest bytes have seven bits each. Real ones stay below it.
const SPREAD_MARK: u64 = 1 << 62;
/// The bits that are 0 in such a token, together with the mark.
const SPREAD_MASK: u64 = 0xc000_0000_0080_8080;
/// The tokens below this one can be spread. That includes those of all parts of a queue.
const SPREADABLE_END: u64 = SPREAD_MARK >> 3;

/// A consumer whose id fits into half of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LockOwner(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LockToken {
    pub(crate) owner: LockOwner,
    /// The fencing token of the delivery.
    pub(crate) token: u64,
}

impl LockOwner {
    pub(crate) fn random(client: &Client) -> Self {
        Self(client.random_id().to_u128() as u64)
    }

    pub(crate) fn id(self) -> Id {
        Id::from_u128(CONSUMER_ID_PREFIX | u128::from(self.0))
    }
}

impl LockToken {
    pub(crate) fn from_uuid(uuid: [u8; 16]) -> Self {
        let bits = u128::from_be_bytes(uuid);
        let token = gather(bits as u64);
        // No delivery has either token. The API refuses 0, and says of the other that its lease is over.
        let token = if token == 0 { u64::MAX } else { token };
        Self { owner: LockOwner((bits >> 64) as u64), token }
    }

    pub(crate) fn uuid(self) -> [u8; 16] {
        (u128::from(self.owner.0) << 64 | u128::from(self.token)).to_be_bytes()
    }

    pub(crate) fn from_tag(tag: &[u8]) -> Option<Self> {
        Some(Self::from_uuid(swap_guid_order(tag.try_into().ok()?)))
    }

    /// The delivery tag.
    pub(crate) fn tag(self) -> Bytes {
        Bytes::copy_from_slice(&swap_guid_order(self.uuid()))
    }

    /// A tag for the same lock that differs from its neighbours also when it is decoded as UTF-8. Java's
    /// legacy SDK does that, which makes bytes above 127 equal, and ignores a message whose tag it knows.
    pub(crate) fn tag_for_text(self) -> Bytes {
        Self { token: spread(self.token), ..self }.tag()
    }
}

fn spread(token: u64) -> u64 {
    if token >= SPREADABLE_END {
        return token;
    }
    let low_bytes = (token & 0x7f) | ((token << 1) & 0x7f00) | ((token << 2) & 0x7f_0000);
    SPREAD_MARK | ((token >> 21) << 24) | low_bytes
}

/// Reverses [`spread`], and leaves other tokens as they are.
fn gather(token: u64) -> u64 {
    if token & SPREAD_MASK != SPREAD_MARK {
        return token;
    }
    let low_bits = (token & 0x7f) | ((token & 0x7f00) >> 1) | ((token & 0x7f_0000) >> 2);
    (((token ^ SPREAD_MARK) >> 24) << 21) | low_bits
}

/// .NET writes the first three fields of a GUID with the lowest byte first.
fn swap_guid_order(mut bytes: [u8; 16]) -> [u8; 16] {
    for field in [0..4, 4..6, 6..8] {
        bytes[field].reverse();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_means_the_same_to_every_version() {
        let lock = LockToken::from_tag(&[4, 3, 2, 1, 6, 5, 8, 7, 0, 0, 0, 0, 0, 0, 1, 0]).unwrap();
        assert_eq!(lock.owner.id().to_string(), "73622d6c6f636b730102030405060708");
        assert_eq!(lock.token, 256);
        assert_eq!(LockToken::from_tag(&lock.tag()), Some(lock));
    }

    #[test]
    fn a_tag_for_text_names_the_same_lock() {
        assert_eq!(spread(0x20_4081), 0x4000_0000_0101_0101);
        for token in [1, 128, 0x1f_ffff, 0x20_0000, SPREADABLE_END - 1, SPREADABLE_END] {
            let lock = LockToken { owner: LockOwner(u64::MAX), token };
            assert_eq!(LockToken::from_tag(&lock.tag_for_text()), Some(lock));
        }
    }
}
