//! Reads stored messages, from memory, from the checkpoint, or from another replica.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_raft::damage::BodyLoss;
use phalanx_raft::{Group, ReadBack};
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::reply::Payload;
use prost::Message as _;
use tonic::Status;

use crate::net::listener::response_budget::reserve_response;
use crate::status;

/// The header of the message that stands in for one whose body no replica can read.
pub(crate) const DAMAGED_HEADER: &str = "phalanx-damaged";

/// An empty message with [`DAMAGED_HEADER`].
static STAND_IN: LazyLock<Bytes> = LazyLock::new(|| {
    let header = (DAMAGED_HEADER.to_owned(), Bytes::from_static(b"no replica can read this message"));
    v1::Message { headers: [header].into_iter().collect(), ..v1::Message::default() }.encode_to_vec().into()
});

/// Whether a payload stands in for a damaged one. No sender can make one for which this is true.
#[must_use]
pub fn is_stand_in(payload: &Bytes) -> bool {
    payload.as_ptr() == STAND_IN.as_ptr()
}

/// What a reader does with the messages, which decides when a stand-in will do for a damaged one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPurpose {
    /// It shows or selects them. A stand-in will do whenever no replica can read the body.
    Look,
    /// It passes them on, or moves past them. A stand-in will do only for a body that was given up: a disk
    /// that fails to read may recover.
    Consume,
    /// As `Consume`, for a reader that goes through a log: see [`Group::payloads_in_bulk`].
    Fetch,
}

/// Reads messages, in order, and returns each with the value that came with it. Spilled payloads are read
/// back, from another replica if need be; messages that are gone meanwhile are left out.
///
/// # Errors
/// `UNAVAILABLE` when a payload cannot be read now, and no stand-in will do.
pub async fn read_messages<T>(
    group: &Group,
    uid: QueueUid,
    wanted: Vec<(Sequence, Payload, T)>,
    purpose: ReadPurpose,
) -> Result<Vec<(v1::Message, T)>, Status> {
    let found = read_payloads(group, uid, wanted, purpose).await?;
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
    purpose: ReadPurpose,
) -> Result<Vec<(Sequence, Option<Bytes>, T)>, Status> {
    reserve_response(wanted.iter().map(|(_, payload, _)| payload.len()).sum()).await;
    let spilled =
        wanted.iter().filter_map(|(sequence, payload, _)| payload.is_spilled().then_some(*sequence));
    let spilled: Vec<Sequence> = spilled.collect();
    let mut read = if purpose == ReadPurpose::Fetch && !spilled.is_empty() {
        SpilledPayloads(group.payloads_in_bulk(uid, spilled).await)
    } else {
        SpilledPayloads::read(group, uid, spilled).await
    };
    let loss_min = if purpose == ReadPurpose::Look { BodyLoss::Unreadable } else { BodyLoss::Lost };
    for (sequence, loss) in read.recover(group, uid).await? {
        if loss < loss_min {
            return Err(status::unavailable(format!("no replica can read message {sequence} now")));
        }
        read.0.found.insert(sequence, STAND_IN.clone());
    }
    let with_payload = |(sequence, payload, of)| (sequence, read.bytes_of(sequence, payload), of);
    Ok(wanted.into_iter().map(with_payload).collect())
}

/// Payloads that were read back from the checkpoint.
pub struct SpilledPayloads(ReadBack);

impl SpilledPayloads {
    /// Reads the payloads of these messages from this replica's checkpoint. Does not wait if there are none.
    pub async fn read(group: &Group, uid: QueueUid, spilled: Vec<Sequence>) -> Self {
        if spilled.is_empty() {
            return Self(ReadBack::default());
        }
        Self(group.payloads(uid, spilled).await)
    }

    /// Whether some could not be read.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        !self.0.failed.is_empty()
    }

    /// Looks elsewhere for those that could not be read. Returns the ones that are still missing.
    ///
    /// # Errors
    /// `UNAVAILABLE` when the checkpoint fails for another reason than damage.
    pub async fn recover(
        &mut self,
        group: &Group,
        uid: QueueUid,
    ) -> Result<BTreeMap<Sequence, BodyLoss>, Status> {
        if !self.is_incomplete() {
            return Ok(BTreeMap::new());
        }
        let recovered = group.recover_payloads(uid, self.0.failed.clone()).await.map_err(|error| {
            tracing::error!(group_id = group.id(), uid, %error, "read-back failed");
            status::unavailable("a message's body could not be read back here")
        })?;
        self.0.found.extend(recovered.found);
        self.0.failed = recovered.missing.keys().copied().collect();
        Ok(recovered.missing)
    }

    /// The bytes of a payload, spilled or not; `None` if its message is gone, or it could not be read.
    #[must_use]
    pub fn bytes_of(&self, sequence: Sequence, payload: Payload) -> Option<Bytes> {
        match payload {
            Payload::Resident(bytes) => Some(bytes),
            // A message may come twice, if its lease ended in between.
            Payload::Spilled(_) => self.0.found.get(&sequence).cloned(),
        }
    }
}

fn decode(sequence: Sequence, payload: Bytes) -> Result<v1::Message, Status> {
    v1::Message::decode(payload).map_err(|error| {
        tracing::error!(sequence, %error, "a stored payload is not a message");
        status::internal("a stored message cannot be decoded")
    })
}
