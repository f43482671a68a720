//! The checkpoint rows that make retries safe: producers, results, request ids and deduplication ids.

use prost::Message as _;

use crate::ids::{Id128, Offset, Sequence, TimestampMs};
use crate::reply::{Rejection, Reply, Sent};

/// Settle results that are remembered for a consumer. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SettleResultsRow {
    /// Differences of rising words. A word is a token times four, plus 0 acked, 1 nacked, 2 rejected, 3 lease
    /// over.
    #[prost(uint64, repeated, tag = "1")]
    pub words: Vec<u64>,
}

/// An idempotent producer. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProducerRow {
    /// Highest producer sequence that was used.
    #[prost(uint64, tag = "1")]
    pub last_sequence: u64,
    /// First producer sequence whose result is remembered.
    #[prost(uint64, tag = "2")]
    pub first_result: u64,
    /// When it last sent, machine time.
    #[prost(uint64, tag = "3")]
    pub active_ms: TimestampMs,
}

/// Results of a producer for up to 64 consecutive producer sequences. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendResultsRow {
    /// Producer sequence of the first of `results`.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// The results, in order and without gaps.
    #[prost(message, repeated, tag = "2")]
    pub results: Vec<SendResultRow>,
}

/// The result of a send. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendResultRow {
    /// Sequence of the first message that was appended; 0 = none.
    #[prost(uint64, tag = "1")]
    pub first: Sequence,
    /// Messages appended.
    #[prost(uint32, tag = "2")]
    pub count: u32,
    /// Messages that were not appended, since they were duplicates.
    #[prost(message, repeated, tag = "3")]
    pub duplicates: Vec<DuplicateRow>,
    /// 0 = sent, 1 = invalid, 2 = queue full, 3 = too many remembered ids, 4 = a mandatory message that
    /// matches nothing, 5 = the lease `first` is over, 6 = a hold is lost.
    #[prost(uint32, tag = "4")]
    pub rejection: u32,
    /// Text of the rejection. It is part of the digest: replicas of two versions must reject a send with the
    /// same text.
    #[prost(string, tag = "5")]
    pub text: String,
    /// To a topic: see [`Sent::matched`].
    #[prost(uint64, tag = "6")]
    pub matched: u64,
    /// For a batch of an `Append`: the offset of its first record.
    #[prost(uint64, optional, tag = "7")]
    pub first_offset: Option<Offset>,
    /// Transactions only: the results of its sends.
    #[prost(message, repeated, tag = "14")]
    pub sent: Vec<Self>,
    /// This is the result of a transaction.
    #[prost(bool, tag = "15")]
    pub transacted: bool,
}

/// A message that was not appended, since it was a duplicate. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct DuplicateRow {
    /// Position in the batch, from 0.
    #[prost(uint32, tag = "1")]
    pub position: u32,
    /// Sequence of the original message.
    #[prost(uint64, tag = "2")]
    pub original: Sequence,
}

impl SendResultRow {
    /// The result to remember; `None` for a reply that is not remembered.
    #[must_use]
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        let rejected =
            |rejection, text: &String| Some(Self { rejection, text: text.clone(), ..Self::default() });
        match reply {
            Reply::Sent(sent) => {
                let row = |(position, original): &(u32, Sequence)| DuplicateRow {
                    position: *position,
                    original: *original,
                };
                let duplicates = sent.duplicates.iter().map(row).collect();
                let first = sent.first;
                let count = sent.count;
                let matched = sent.matched;
                Some(Self { first, count, duplicates, matched, ..Self::default() })
            }
            Reply::Rejected(Rejection::Invalid(text)) => rejected(1, text),
            Reply::Rejected(Rejection::QueueFull(text)) => rejected(2, text),
            Reply::Rejected(Rejection::DedupFull(text)) => rejected(3, text),
            Reply::Rejected(Rejection::Unroutable(text)) => rejected(4, text),
            Reply::Rejected(Rejection::LeaseOver { token }) => {
                Some(Self { rejection: 5, first: *token, ..Self::default() })
            }
            Reply::Rejected(Rejection::HoldLost) => Some(Self { rejection: 6, ..Self::default() }),
            Reply::Transacted { sent, .. } => {
                let sent =
                    sent.iter().filter_map(|sent| Self::from_reply(&Reply::Sent(sent.clone()))).collect();
                Some(Self { sent, transacted: true, ..Self::default() })
            }
            _ => None,
        }
    }

    /// The reply to a retry.
    #[must_use]
    pub fn repeated_reply(&self) -> Reply {
        match self.rejection {
            1 => Reply::Rejected(Rejection::Invalid(self.text.clone())),
            2 => Reply::Rejected(Rejection::QueueFull(self.text.clone())),
            3 => Reply::Rejected(Rejection::DedupFull(self.text.clone())),
            4 => Reply::Rejected(Rejection::Unroutable(self.text.clone())),
            5 => Reply::Rejected(Rejection::LeaseOver { token: self.first }),
            6 => Reply::Rejected(Rejection::HoldLost),
            _ if self.transacted => Reply::Transacted {
                sent: self.sent.iter().map(Self::repeated_sent).collect(),
                repeated: true,
            },
            _ => Reply::Sent(self.repeated_sent()),
        }
    }

    fn repeated_sent(&self) -> Sent {
        Sent {
            first: self.first,
            count: self.count,
            duplicates: self.duplicates.iter().map(|row| (row.position, row.original)).collect(),
            matched: self.matched,
            repeated: true,
        }
    }

    /// Whether the result is only a first sequence and a count.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.duplicates.is_empty()
            && self.rejection == 0
            && self.text.is_empty()
            && self.matched == 0
            && !self.transacted
            && self.first_offset.is_none()
    }

    /// Hash for the digest.
    #[must_use]
    pub fn hash(&self) -> u64 {
        crate::digest::bytes(&self.encode_to_vec())
    }
}

/// Consecutive ids of a deduplication window. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IdWindowRow {
    /// Ordinal of the first of `items`.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// The ids, in order and without gaps.
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<IdWindowItem>,
}

/// An id in a deduplication window. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IdWindowItem {
    /// Id of the message or request.
    #[prost(message, required, tag = "1")]
    pub id: Id128,
    /// End of its time in the window, exclusive, machine time.
    #[prost(uint64, tag = "2")]
    pub expires_ms: TimestampMs,
    /// What is remembered with the id.
    #[prost(message, required, tag = "3")]
    pub value: IdWindowValue,
}

impl IdWindowItem {
    /// An item with this id, which no client can use, is a cut-off: no earlier item counts beyond its time.
    /// Written from [`Feature::IdMemory`](phalanx_levels::Feature::IdMemory) on.
    pub const CUTOFF_ID: Id128 = Id128 { hi: 0, lo: 0 };
}

/// What is remembered with an id. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IdWindowValue {
    /// Deduplication: sequence of the original message. Receive: first token.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// Receive: number of tokens.
    #[prost(uint32, tag = "2")]
    pub count: u32,
    /// Receive: the consumer.
    #[prost(message, optional, tag = "3")]
    pub consumer: Option<Id128>,
    /// Send: its result.
    #[prost(message, optional, tag = "4")]
    pub result: Option<SendResultRow>,
    /// Deduplication: 0 = for the window, 1 = while its message is queued, 2 = while it is recent.
    #[prost(uint64, tag = "5")]
    pub retention: u64,
    /// Deduplication: the wall-clock time at which a relayed message was first sent; 0 = at its arrival.
    #[prost(uint64, tag = "6")]
    pub sent_ms: TimestampMs,
    /// Deduplication: a hash that names the ids among which it must be recent. With an alias, the hash of
    /// its ordering group.
    #[prost(uint32, tag = "7")]
    pub scope: u32,
    /// Deduplication: how many ids its scope had before it. It wraps around.
    #[prost(uint32, tag = "8")]
    pub number_in_scope: u32,
}
