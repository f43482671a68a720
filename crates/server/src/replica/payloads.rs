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
    let is_spilled = |payload: &Payload| matches!(payload, Payload::Spilled(_));
    let spilled: Vec<Sequence> =
        wanted.iter().filter(|(_, payload, _)| is_spilled(payload)).map(|(sequence, ..)| *sequence).collect();
    let mut read = BTreeMap::new();
    if !spilled.is_empty() {
        read = group.payloads(uid, spilled).await.map_err(|error| {
            tracing::error!(group_id = group.id(), uid, %error, "read-back failed");
            status::unavailable("a message's body could not be read back here")
        })?;
    }
    let with_payload = wanted.into_iter().map(|(sequence, payload, of)| match payload {
        Payload::Resident(bytes) => (sequence, Some(bytes), of),
        // A message may come twice, if its lease ended in between.
        Payload::Spilled(_) => (sequence, read.get(&sequence).cloned(), of),
    });
    Ok(with_payload.collect())
}

fn decode(sequence: Sequence, payload: Bytes) -> Result<v1::Message, Status> {
    v1::Message::decode(payload).map_err(|error| {
        tracing::error!(sequence, %error, "a stored payload is not a message");
        status::internal("a stored message cannot be decoded")
    })
}
