//! Ack ids. An ack id holds everything needed to settle its delivery at any node, even after its stream has
//! ended.
//!
//! It is Base64url of: consumer (8 bytes), token (8), without exactly-once sequence (8), time (4) and lease
//! (2), and a CRC-32 that also covers the cluster's id, and from feature level 10 on the subscription's name.
//! Clients hold ids during an upgrade, so forms are only added.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf as _, BufMut as _};
use phalanx_client::{Client, Id, ReceivedMessage, unix_ms};

/// Size of an ack id with exactly-once delivery. It is short so that an error can name many ids.
const SHORT_BYTES: usize = 20;
const LONG_BYTES: usize = 34;
/// Consumers that pulls share. Each holds up to 65,536 messages, and remembers as many results.
const SHARED_CONSUMERS: u64 = 16;
/// A receipt comes within this time of its delivery, seconds.
const RECEIPT_AGE_SECONDS_MAX: u32 = 2;
/// Clients ask for at least this much on their own, seconds. Less is the wish of an application.
const RECEIPT_SECONDS_MIN: u16 = 10;
/// A longer lease is always shortened, or the messages of a client that dies would wait for it, seconds.
const RECEIPT_LEASE_SECONDS_MAX: u16 = 60;
/// Margin for the time since the lease began, and for clock skew between two gateways, seconds.
const RECEIPT_MARGIN_SECONDS: u16 = 10;

/// The id of a consumer, with half of the usual bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConsumerId(u64);

/// What the deliveries of one response share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(super) consumer: ConsumerId,
    /// When a stream got them, seconds since 1970.
    delivered_seconds: u32,
    /// 0 if no receipt is passed over.
    pub(super) lease_seconds: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AckId {
    pub(super) holder: Holder,
    pub(super) token: u64,
    /// `None` with exactly-once.
    pub(super) sequence: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BadAckId {
    Malformed,
    /// The id is from another subscription, or from another cluster, where the same token was another
    /// message.
    Foreign,
}

/// Writes and reads the ack ids of one subscription.
pub(crate) struct AckIds {
    of_cluster: crc32fast::Hasher,
    of_subscription: crc32fast::Hasher,
    /// All gateways can read ids whose checksum covers the subscription.
    names_subscription: bool,
}

impl ConsumerId {
    pub(crate) fn random(client: &Client) -> Self {
        Self(client.random_id().to_u128() as u64)
    }

    /// One of a few, because a queue remembers each consumer for a while.
    pub(crate) fn shared(self) -> Self {
        Self(1 + self.0 % SHARED_CONSUMERS)
    }
}

impl From<ConsumerId> for Id {
    fn from(id: ConsumerId) -> Self {
        Self::from_u128(u128::from(id.0) << 64 | u128::from(id.0))
    }
}

impl Holder {
    pub(crate) fn pull(consumer: ConsumerId) -> Self {
        Self { consumer, delivered_seconds: 0, lease_seconds: 0 }
    }

    pub(crate) fn stream(consumer: ConsumerId, lease: Duration) -> Self {
        Self { consumer, delivered_seconds: now_seconds(), lease_seconds: lease.as_secs() as u16 }
    }

    pub(crate) fn ack_id(self, received: &ReceivedMessage, is_exactly_once: bool) -> AckId {
        AckId {
            holder: self,
            token: received.token,
            sequence: (!is_exactly_once).then_some(received.sequence),
        }
    }

    /// Whether an extension is the one that clients send for each message as it arrives, and the lease lasts
    /// longer anyway. Writing those would double the log.
    pub(super) fn is_covered_receipt(self, seconds: u16, now_seconds: u32) -> bool {
        let covered = RECEIPT_SECONDS_MIN..=self.lease_seconds.saturating_sub(RECEIPT_MARGIN_SECONDS);
        covered.contains(&seconds)
            && self.lease_seconds <= RECEIPT_LEASE_SECONDS_MAX
            && now_seconds.wrapping_sub(self.delivered_seconds) <= RECEIPT_AGE_SECONDS_MAX
    }
}

pub(super) fn now_seconds() -> u32 {
    (unix_ms(SystemTime::now()) / 1000) as u32
}

impl AckIds {
    pub(crate) fn new(cluster: Id, namespace: &str, queue: &str, names_subscription: bool) -> Self {
        let mut of_cluster = crc32fast::Hasher::new();
        of_cluster.update(&cluster.to_u128().to_be_bytes());
        let mut of_subscription = of_cluster.clone();
        for part in [namespace, "\0", queue] {
            of_subscription.update(part.as_bytes());
        }
        Self { of_cluster, of_subscription, names_subscription }
    }

    pub(crate) fn encode(&self, id: &AckId) -> String {
        let mut bytes = Vec::with_capacity(LONG_BYTES);
        bytes.put_u64(id.holder.consumer.0);
        bytes.put_u64(id.token);
        if let Some(sequence) = id.sequence {
            bytes.put_u64(sequence);
            bytes.put_u32(id.holder.delivered_seconds);
            bytes.put_u16(id.holder.lease_seconds);
        }
        let scope = if self.names_subscription { &self.of_subscription } else { &self.of_cluster };
        bytes.extend_from_slice(&checksum_in(scope, &bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    pub(super) fn decode(&self, text: &str) -> Result<AckId, BadAckId> {
        let mut buffer = [0; LONG_BYTES];
        let Ok(length @ (SHORT_BYTES | LONG_BYTES)) = URL_SAFE_NO_PAD.decode_slice(text, &mut buffer) else {
            return Err(BadAckId::Malformed);
        };
        let (mut fields, checksum) = buffer[..length].split_at(length - size_of::<u32>());
        if checksum != checksum_in(&self.of_subscription, fields)
            && checksum != checksum_in(&self.of_cluster, fields)
        {
            return Err(BadAckId::Foreign);
        }
        let holder = Holder::pull(ConsumerId(fields.get_u64()));
        let mut id = AckId { holder, token: fields.get_u64(), sequence: None };
        if length == LONG_BYTES {
            id.sequence = Some(fields.get_u64());
            id.holder.delivered_seconds = fields.get_u32();
            id.holder.lease_seconds = fields.get_u16();
        }
        Ok(id)
    }
}

fn checksum_in(scope: &crc32fast::Hasher, fields: &[u8]) -> [u8; 4] {
    let mut hasher = scope.clone();
    hasher.update(fields);
    hasher.finalize().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: Holder = Holder { consumer: ConsumerId(1), delivered_seconds: 100, lease_seconds: 60 };

    #[test]
    fn ids_keep_their_form_and_hold_only_in_their_cluster() {
        let ids = AckIds::new(Id::from_u128(7), "shop", "/a", false);
        let short = AckId { holder: Holder::pull(STREAM.consumer), token: 2, sequence: None };
        let long = AckId { holder: STREAM, token: 2, sequence: Some(3) };
        for (id, text) in
            [(short, "AAAAAAAAAAEAAAAAAAAAAsDtXIk"), (long, "AAAAAAAAAAEAAAAAAAAAAgAAAAAAAAADAAAAZAA8SWTMfw")]
        {
            assert_eq!(ids.encode(&id), text);
            assert_eq!(ids.decode(text), Ok(id));
            assert_eq!(
                AckIds::new(Id::from_u128(8), "shop", "/a", false).decode(text),
                Err(BadAckId::Foreign)
            );
            let upgraded = |queue| AckIds::new(Id::from_u128(7), "shop", queue, true);
            assert_eq!(upgraded("/a").decode(text), Ok(id));
            assert_eq!(ids.decode(&upgraded("/a").encode(&id)), Ok(id));
            assert_eq!(ids.decode(&upgraded("/b").encode(&id)), Err(BadAckId::Foreign));
        }
        for text in ["", "AAAA", "not an id", &"A".repeat(1000)] {
            assert_eq!(ids.decode(text), Err(BadAckId::Malformed));
        }
    }

    #[test]
    fn only_a_prompt_receipt_within_a_short_lease_is_passed_over() {
        assert_eq!(
            [9, 10, 50, 51].map(|asked| STREAM.is_covered_receipt(asked, 100)),
            [false, true, true, false]
        );
        assert_eq!([99, 102, 103].map(|now| STREAM.is_covered_receipt(10, now)), [false, true, false]);
        for lease_seconds in [0, 10, 600] {
            assert!(!Holder { lease_seconds, ..STREAM }.is_covered_receipt(10, 100));
        }
    }
}
