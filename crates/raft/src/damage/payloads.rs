//! Recovers payloads that cannot be read from this replica's checkpoint: from other replicas, or from the
//! remains of their corrupt pages.
//!
//! Invariant: a payload is returned only if it matches the hash that this replica's state machine has for it.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use phalanx_proto::raft::v1;
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::{BodyCheck, Machine};
use phalanx_state_machine::reply::Payload;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::ReplicaCheckpoint;

use super::peers::PeerAnswer;
use crate::checkpoint::read_back::ReadBackError;
use crate::codec::ENTRY_BYTES_MAX;
use crate::group::Group;

/// Payloads in one response to a peer. With their tags and lengths they must fit a message.
const RESPONSE_PAYLOADS_MAX: usize = 16 * 1024;

/// Why a payload could not be recovered, ordered from the least to the most certain loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BodyLoss {
    /// A replica on an older version may have the payload, but can only send whole snapshots.
    NeedsRefill,
    /// A replica that may have the payload did not respond, or is lagging.
    Unconfirmed,
    /// No replica can read the payload.
    Unreadable,
    /// No replica can read the payload, and this one has marked it as lost.
    Lost,
}

/// The result of [`Group::recover_payloads`].
#[derive(Clone, Debug, Default)]
pub struct RecoveredPayloads {
    /// The payloads that were recovered, by sequence.
    pub found: BTreeMap<Sequence, Bytes>,
    /// Why each other payload was not recovered. Messages that are gone are omitted.
    pub missing: BTreeMap<Sequence, BodyLoss>,
}

/// A search for payloads.
#[derive(Default)]
struct PayloadSearch {
    found: BTreeMap<Sequence, Bytes>,
    /// The payloads still to be found, each with its hash and the key of its page.
    wanted: BTreeMap<Sequence, (BodyCheck, Bytes)>,
    /// The sequences that their page already marks as lost.
    given_up: Vec<Sequence>,
}

impl PayloadSearch {
    /// Takes what is in memory, and leaves out messages that are gone.
    fn new(machine: &Machine, uid: QueueUid, sequences: &[Sequence]) -> Self {
        let mut search = Self::default();
        for &sequence in sequences {
            if let Some(Payload::Resident(payload)) = machine.payload_of(uid, sequence) {
                search.found.insert(sequence, payload);
            } else if let Some(wanted) =
                machine.body_check(uid, sequence).zip(machine.page_key_of(uid, sequence))
            {
                search.wanted.insert(sequence, wanted);
            }
        }
        search
    }

    fn offer(&mut self, sequence: Sequence, payload: Bytes) {
        if self.wanted.get(&sequence).is_some_and(|(check, _)| check.matches(&payload)) {
            self.wanted.remove(&sequence);
            self.found.insert(sequence, payload);
        }
    }

    fn sequences(&self) -> Vec<Sequence> {
        self.wanted.keys().copied().collect()
    }

    /// Searches the remains of each page for its payloads. Blocks.
    fn salvage(&mut self, rows: &ReplicaCheckpoint) -> Result<(), Error> {
        let wanted: Vec<(BodyCheck, Bytes)> = self.wanted.values().cloned().collect();
        for page in wanted.chunk_by(|one, other| one.1 == other.1) {
            let key = &page[0].1;
            let remains = match rows.remains(key) {
                Ok(remains) => remains.bytes,
                Err(Error::Corrupt { .. }) => continue,
                Err(error) => return Err(error),
            };
            let names_losses =
                rows.get(key).is_ok_and(|row| row.is_some_and(|row| Machine::has_lost_payloads(key, &row)));
            for (check, _) in page {
                match check.find_in(&remains) {
                    Some(payload) => self.offer(check.sequence, payload),
                    None if names_losses => self.given_up.push(check.sequence),
                    None => {}
                }
            }
        }
        Ok(())
    }
}

impl Group {
    /// Gets payloads that [`Group::payloads`] has failed to read, and records their pages for repair.
    ///
    /// # Errors
    /// See [`ReadBackError`].
    pub fn recover_payloads(
        &self,
        uid: QueueUid,
        sequences: Vec<Sequence>,
    ) -> BoxFuture<'_, Result<RecoveredPayloads, ReadBackError>> {
        Box::pin(async move {
            let search = self.read(|machine| PayloadSearch::new(machine, uid, &sequences));
            self.note_pages(&search);
            self.search_everywhere(uid, search).await
        })
    }

    /// Like [`Group::recover_payloads`], but does not record the pages for repair, because the repair itself
    /// calls this.
    pub(super) async fn gather_payloads(
        &self,
        uid: QueueUid,
        sequences: Vec<Sequence>,
    ) -> Result<RecoveredPayloads, ReadBackError> {
        let search = self.read(|machine| PayloadSearch::new(machine, uid, &sequences));
        self.search_everywhere(uid, search).await
    }

    fn note_pages(&self, search: &PayloadSearch) {
        search.wanted.values().for_each(|(_, key)| self.store().checkpoint().rows().note_damaged(key));
    }

    async fn search_everywhere(
        &self,
        uid: QueueUid,
        mut search: PayloadSearch,
    ) -> Result<RecoveredPayloads, ReadBackError> {
        // Ask the peers first, which is faster than searching a corrupt page.
        let mut losses = self.search_peers(uid, &mut search).await;
        let search = self.salvage(uid, search).await?;
        self.read(|machine| {
            losses.retain(|sequence, _| {
                search.wanted.contains_key(sequence) && machine.body_check(uid, *sequence).is_some()
            });
        });
        for sequence in &search.given_up {
            if let Some(loss @ BodyLoss::Unreadable) = losses.get_mut(sequence) {
                *loss = BodyLoss::Lost;
            }
        }
        Ok(RecoveredPayloads { found: search.found, missing: losses })
    }

    /// Asks the other voters for the payloads. Returns, for each, how certain it is that no peer has it.
    async fn search_peers(&self, uid: QueueUid, search: &mut PayloadSearch) -> BTreeMap<Sequence, BodyLoss> {
        let sequences = search.sequences();
        let mut losses: BTreeMap<_, _> =
            sequences.iter().map(|sequence| (*sequence, BodyLoss::Unreadable)).collect();
        let mut answers = self.ask_voters(uid, &sequences);
        while !search.wanted.is_empty()
            && let Some(answer) = answers.next().await
        {
            let (certainty, mut response) = match answer {
                PeerAnswer::Answered(_, response) => (BodyLoss::Unconfirmed, response),
                PeerAnswer::Older => (BodyLoss::NeedsRefill, v1::ReadPayloadsResponse::default()),
                PeerAnswer::Silent => (BodyLoss::Unconfirmed, v1::ReadPayloadsResponse::default()),
            };
            response.payloads.into_iter().for_each(|one| search.offer(one.sequence, one.payload));
            response.unreadable.sort_unstable();
            let unconfirmed = losses
                .iter_mut()
                .filter(|(sequence, _)| response.unreadable.binary_search(sequence).is_err());
            unconfirmed.for_each(|(_, loss)| *loss = certainty.min(*loss));
        }
        losses
    }

    async fn salvage(
        &self,
        uid: QueueUid,
        mut search: PayloadSearch,
    ) -> Result<PayloadSearch, ReadBackError> {
        if search.wanted.is_empty() {
            return Ok(search);
        }
        let salvaged = self.store().checkpoint().run_job(move |rows| search.salvage(rows).map(|()| search));
        salvaged.await.map_err(|error| ReadBackError { uid, why: error.to_string() })
    }

    /// Serves another replica's request for payloads, only from this replica's own memory and disk.
    pub(crate) async fn payloads_for_peer(
        &self,
        uid: QueueUid,
        mut sequences: Vec<Sequence>,
    ) -> Result<v1::ReadPayloadsResponse, ReadBackError> {
        sequences.truncate(RESPONSE_PAYLOADS_MAX);
        let mut search = self.read(|machine| {
            let mut bytes = 0;
            sequences.retain(|sequence| {
                bytes += machine.body_check(uid, *sequence).map_or(0, |check| check.bytes as usize);
                bytes <= ENTRY_BYTES_MAX
            });
            PayloadSearch::new(machine, uid, &sequences)
        });
        let read = self.payloads(uid, search.sequences()).await;
        read.found.into_iter().for_each(|(sequence, payload)| search.offer(sequence, payload));
        // A message that was settled meanwhile is not unreadable.
        search.wanted.retain(|sequence, _| read.failed.contains(sequence));
        let search = self.salvage(uid, search).await?;
        Ok(v1::ReadPayloadsResponse {
            unreadable: search.sequences(),
            payloads: search
                .found
                .into_iter()
                .map(|(sequence, payload)| v1::StoredPayload { sequence, payload })
                .collect(),
            needs_refill: self.is_marked_for_refill.load(Ordering::Relaxed),
        })
    }
}
