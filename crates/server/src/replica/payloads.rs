//! Reads stored messages, from memory or from the checkpoint.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_raft::Group;
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::reply::Payload;
use prost::Message as _;
use tonic::Status;

use crate::status;

/// Reads messages, in order, and returns each with the value that came with it. Spilled payloads are read
/// back; messages that are gone meanwhile are left out.
///
/// # Errors
/// `UNAVAILABLE` when the checkpoint could not be read.
pub async fn read_messages<T>(
    group: &Group,
    uid: QueueUid,
    wanted: Vec<(Sequence, Payload, T)>,
) -> Result<Vec<(v1::Message, T)>, Status> {
    let found = read_payloads(group, uid, wanted).await?;
    let there = found.into_iter().filter_map(|(sequence, payload, of)| Some((sequence, payload?, of)));
    there.map(|(sequence, payload, of)| Ok((decode(sequence, payload)?, of))).collect()
}

/// As [`read_messages`], but returns them as they are stored, and `None` for those that are gone.
///
/// # Errors
/// As [`read_messages`].
pub async fn read_payloads<T>(
    group: &Group,
    uid: QueueUid,
    wanted: Vec<(Sequence, Payload, T)>,
) -> Result<Vec<(Sequence, Option<Bytes>, T)>, Status> {
    let spilled =
        wanted.iter().filter_map(|(sequence, payload, _)| payload.is_spilled().then_some(*sequence));
    let read = ReadBack::of(group, uid, spilled.collect()).await?;
    let with_payload = |(sequence, payload, of)| (sequence, read.bytes_of(sequence, payload), of);
    Ok(wanted.into_iter().map(with_payload).collect())
}

/// Payloads that were read back from the checkpoint.
pub struct ReadBack(BTreeMap<Sequence, Bytes>);

impl ReadBack {
    /// Reads the payloads of these messages. Does not wait if there are none.
    ///
    /// # Errors
    /// As [`read_messages`].
    pub async fn of(group: &Group, uid: QueueUid, spilled: Vec<Sequence>) -> Result<Self, Status> {
        if spilled.is_empty() {
            return Ok(Self(BTreeMap::new()));
        }
        group.payloads(uid, spilled).await.map(Self).map_err(|error| {
            tracing::error!(group_id = group.id(), uid, %error, "read-back failed");
            status::unavailable("a message's body could not be read back here")
        })
    }

    /// The bytes of a payload, spilled or not; `None` if its message is gone.
    #[must_use]
    pub fn bytes_of(&self, sequence: Sequence, payload: Payload) -> Option<Bytes> {
        match payload {
            Payload::Resident(bytes) => Some(bytes),
            // A message may come twice, if its lease ended in between.
            Payload::Spilled(_) => self.0.get(&sequence).cloned(),
        }
    }
}

fn decode(sequence: Sequence, payload: Bytes) -> Result<v1::Message, Status> {
    v1::Message::decode(payload).map_err(|error| {
        tracing::error!(sequence, %error, "a stored payload is not a message");
        status::internal("a stored message cannot be decoded")
    })
}
