//! Reads the payloads of stored messages: from memory, from the checkpoint, or from another replica.
//!
//! A payload is *resident* while it is in memory, and *spilled* once only the checkpoint on disk has it. If
//! the local copy is damaged, it is fetched from a peer. If no replica can read it, the reader may get an
//! empty placeholder message instead, depending on its [`ReadPurpose`].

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

/// The header that marks the placeholder for a message whose body no replica can read.
pub(crate) const DAMAGED_HEADER: &str = "phalanx-damaged";

/// The placeholder for an unreadable message: an empty message with [`DAMAGED_HEADER`].
static PLACEHOLDER: LazyLock<Bytes> = LazyLock::new(|| {
    let header = (DAMAGED_HEADER.to_owned(), Bytes::from_static(b"no replica can read this message"));
    v1::Message { headers: [header].into_iter().collect(), ..v1::Message::default() }.encode_to_vec().into()
});

/// Whether a payload is the placeholder for a damaged message. It compares addresses, so no sender can forge
/// one.
#[must_use]
pub fn is_placeholder(payload: &Bytes) -> bool {
    payload.as_ptr() == PLACEHOLDER.as_ptr()
}

/// What a reader does with the messages. It decides when a placeholder may replace a damaged message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPurpose {
    /// The reader displays or filters the messages. It gets a placeholder whenever no replica can read the
    /// body.
    Look,
    /// The reader forwards the messages, or moves past them. It gets a placeholder only for a body that was
    /// declared lost, because a disk that fails to read may recover.
    Consume,
    /// Like `Consume`, for sequential reads of a topic's log. See [`Group::payloads_in_bulk`].
    Fetch,
}

/// Reads and decodes messages, in order. Each is returned with the caller's value of type `T` that came with
/// it. Spilled payloads are read from disk, or from another replica if necessary. Messages that were removed
/// meanwhile are omitted.
///
/// # Errors
/// `UNAVAILABLE` if a payload cannot be read now, and `purpose` allows no placeholder.
pub async fn read_messages<T>(
    group: &Group,
    uid: QueueUid,
    wanted: Vec<(Sequence, Payload, T)>,
    purpose: ReadPurpose,
) -> Result<Vec<(v1::Message, T)>, Status> {
    let found = read_payloads(group, uid, wanted, purpose).await?;
    let present =
        found.into_iter().filter_map(|(sequence, payload, context)| Some((sequence, payload?, context)));
    present.map(|(sequence, payload, context)| Ok((decode(sequence, payload)?, context))).collect()
}

/// Like [`read_messages`], but returns the encoded payloads, and `None` for messages that were removed.
///
/// # Errors
/// The same as for [`read_messages`].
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
        read.0.found.insert(sequence, PLACEHOLDER.clone());
    }
    let with_payload = |(sequence, payload, context)| (sequence, read.bytes_of(sequence, payload), context);
    Ok(wanted.into_iter().map(with_payload).collect())
}

/// Payloads that were read from the checkpoint, and the sequences for which that failed.
pub struct SpilledPayloads(ReadBack);

impl SpilledPayloads {
    /// Reads the payloads of these messages from this replica's checkpoint. Returns immediately if `spilled`
    /// is empty.
    pub async fn read(group: &Group, uid: QueueUid, spilled: Vec<Sequence>) -> Self {
        if spilled.is_empty() {
            return Self(ReadBack::default());
        }
        Self(group.payloads(uid, spilled).await)
    }

    /// Whether any payload could not be read.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        !self.0.failed.is_empty()
    }

    /// Tries to recover the unreadable payloads, from other replicas if necessary. Returns those that are
    /// still missing, each with the certainty of its loss.
    ///
    /// # Errors
    /// `UNAVAILABLE` if the checkpoint fails for a reason other than damage.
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

    /// Returns the bytes of a resident or spilled payload, or `None` if its message was removed or could not
    /// be read.
    #[must_use]
    pub fn bytes_of(&self, sequence: Sequence, payload: Payload) -> Option<Bytes> {
        match payload {
            Payload::Resident(bytes) => Some(bytes),
            // Clone instead of removing: a batch may have a message twice, if its lease ended in between.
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
