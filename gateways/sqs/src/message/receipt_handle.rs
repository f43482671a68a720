//! Receipt handles, which identify the delivery that a client settles.
//!
//! A handle holds everything needed to settle its delivery. So any node can do that, and the gateway keeps no
//! state.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use phalanx_client::Id;

/// Version of the form below.
const VERSION: u8 = 1;
/// Version, uid, consumer, token, sequence and attempt, bytes.
const BYTES: usize = 1 + 8 + 16 + 8 + 8 + 4;

/// A delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiptHandle {
    /// Uid of the queue.
    pub queue_uid: u64,
    /// The consumer that holds the message.
    pub consumer: Id,
    /// Fencing token of the delivery.
    pub token: u64,
    /// Sequence of the message.
    pub sequence: u64,
    /// Which delivery of the message it is, from 1.
    pub attempt: u32,
}

impl ReceiptHandle {
    /// The handle as clients have it.
    #[must_use]
    pub fn encode(self) -> String {
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.push(VERSION);
        bytes.extend(self.queue_uid.to_be_bytes());
        bytes.extend(self.consumer.to_u128().to_be_bytes());
        bytes.extend(self.token.to_be_bytes());
        bytes.extend(self.sequence.to_be_bytes());
        bytes.extend(self.attempt.to_be_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Reads a handle; `None` if the text is none.
    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).ok()?;
        let (version, rest) = bytes.split_first()?;
        if *version != VERSION || bytes.len() != BYTES {
            return None;
        }
        let (queue_uid, rest) = rest.split_first_chunk()?;
        let (consumer, rest) = rest.split_first_chunk()?;
        let (token, rest) = rest.split_first_chunk()?;
        let (sequence, rest) = rest.split_first_chunk()?;
        Some(Self {
            queue_uid: u64::from_be_bytes(*queue_uid),
            consumer: Id::from_u128(u128::from_be_bytes(*consumer)),
            token: u64::from_be_bytes(*token),
            sequence: u64::from_be_bytes(*sequence),
            attempt: u32::from_be_bytes(rest.try_into().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_handle_is_read_back_as_it_was_given(
            (queue_uid, consumer, token, sequence, attempt) in any::<(u64, u128, u64, u64, u32)>()
        ) {
            let consumer = Id::from_u128(consumer);
            let handle = ReceiptHandle { queue_uid, consumer, token, sequence, attempt };
            prop_assert_eq!(handle.encode().len(), 60);
            prop_assert_eq!(ReceiptHandle::decode(&handle.encode()), Some(handle));
        }

        #[test]
        fn any_text_is_a_handle_or_refused(text in "\\PC{0,80}") {
            let _ = ReceiptHandle::decode(&text);
        }
    }

    #[test]
    fn other_versions_and_damaged_handles_are_refused() {
        let id = Id::from_u128(3);
        let text = ReceiptHandle { queue_uid: 1, consumer: id, token: 4, sequence: 5, attempt: 6 }.encode();
        for other in ["", "INVALID", &text[1..], &format!("{text}AAAA"), &format!("Ag{}", &text[2..])] {
            assert_eq!(ReceiptHandle::decode(other), None, "{other}");
        }
    }
}
