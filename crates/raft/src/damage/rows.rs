//! Examines the corrupt rows of a replica's checkpoint, and repairs those that can be rebuilt.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_state_machine::ids::Sequence;
use phalanx_state_machine::machine::{Machine, StoredPage};
use phalanx_storage::Error;

use super::payloads::BodyLoss;
use crate::checkpoint::replica_maintenance;
use crate::group::Group;
use crate::runtime;

/// The result of examining a row that was recorded as damaged.
#[derive(Debug)]
pub enum RowState {
    /// The row is readable, or has been deleted.
    Sound,
    /// The row is a page that was rebuilt completely, and that the next checkpoint writes. See
    /// [`Group::write_repairs`].
    Rebuilt(StoredPage),
    /// A page of which some payloads were not found.
    Incomplete(Box<IncompletePage>),
    /// A corrupt row that is not a page, with the error. If it stays corrupt, the replica needs a refill.
    Other(String),
}

/// A page whose payloads could not all be recovered.
#[derive(Debug)]
pub struct IncompletePage {
    /// The page.
    pub page: StoredPage,
    /// The payloads that were not found.
    pub missing: BTreeMap<Sequence, BodyLoss>,
    /// What is left of the row, if the missing payloads may be given up: the disk returns all of its bytes,
    /// and no replica has better ones.
    pub remains: Option<Bytes>,
    found: BTreeMap<Sequence, Bytes>,
}

impl Group {
    /// Whether [`Group::take_damaged_rows`] would return any.
    #[must_use]
    pub fn has_damaged_rows(&self) -> bool {
        self.store().checkpoint().rows().has_damaged()
    }

    /// The keys of the rows at which any read has failed since the last call.
    #[must_use]
    pub fn take_damaged_rows(&self) -> Vec<Bytes> {
        self.store().checkpoint().rows().take_damaged()
    }

    /// Records a row for repair, as if reading it had failed.
    pub fn note_damaged_row(&self, key: &[u8]) {
        self.store().checkpoint().rows().note_damaged(key);
    }

    /// Whether a recorded row is intact but belongs to a queue that is not open yet. Its lost bodies can be
    /// reported only once the queue is open.
    pub fn has_staged_losses<'a>(&'a self, key: &'a Bytes) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            self.read(|machine| machine.is_staged_row(key))
                && self.store().checkpoint().get(key.clone()).await.is_ok()
        })
    }

    /// Whether rows wait to be deleted. A damaged one may be among them.
    #[must_use]
    pub fn has_garbage(&self) -> bool {
        self.store().checkpoint().rows().has_garbage()
    }

    /// Rereads a row, and recovers the payloads of a corrupt page. Afterwards the row is not recorded as
    /// damaged.
    ///
    /// # Errors
    /// When the store fails for a reason other than corruption. Retry later.
    pub fn examine_row(&self, key: Bytes) -> BoxFuture<'_, Result<RowState, String>> {
        Box::pin(async move {
            // A restored page is in the machine before it is in a checkpoint.
            if self.read(Machine::awaits_checkpoint) {
                self.checkpoint_now().await.map_err(|error| error.to_string())?;
            }
            let state = self.find_state(&key).await;
            // The reads above have recorded the row again.
            self.store().checkpoint().rows().forget_damaged(&key);
            state
        })
    }

    async fn find_state(&self, key: &Bytes) -> Result<RowState, String> {
        let row = self.store().checkpoint().get(key.clone()).await;
        let page = self.read(|machine| machine.page_at(key)).filter(|page| !page.live.is_empty());
        let (page, intact) = match (row, page) {
            (Err(error @ Error::Corrupt { .. }), None) => return Ok(RowState::Other(error.to_string())),
            (Err(Error::Corrupt { .. }) | Ok(None), Some(page)) => (page, None),
            (Ok(Some(row)), Some(page)) => (page, Machine::payloads_in_page(&row).ok()),
            (Ok(_), None) => return Ok(RowState::Sound),
            (Err(error), _) => return Err(error.to_string()),
        };
        let mut is_damaged = intact.is_none();
        let mut found = intact.unwrap_or_default();
        for check in &page.live {
            if found.get(&check.sequence).is_some_and(|payload| !check.matches(payload)) {
                found.remove(&check.sequence);
                is_damaged = true;
            }
        }
        let wanted: Vec<Sequence> =
            page.live.iter().map(|check| check.sequence).filter(|one| !found.contains_key(one)).collect();
        if wanted.is_empty() {
            return Ok(RowState::Sound);
        }
        let recovered = self.gather_payloads(page.uid, wanted).await.map_err(|error| error.to_string())?;
        found.extend(recovered.found);
        if recovered.missing.is_empty() {
            let is_taken = self.store().with_machine(|machine| machine.rewrite_page(&page, found));
            // If the state machine did not take the page, the page is gone, or the next reader will record it
            // again.
            return Ok(if is_taken { RowState::Rebuilt(page) } else { RowState::Sound });
        }
        let is_certain = is_damaged && recovered.missing.values().all(|loss| *loss >= BodyLoss::Unreadable);
        let row_key = key.clone();
        let remains = self.store().checkpoint().run_job(move |rows| rows.remains(&row_key)).await.ok();
        let remains =
            remains.filter(|remains| is_certain && remains.is_complete).map(|remains| remains.bytes);
        Ok(RowState::Incomplete(Box::new(IncompletePage {
            page,
            missing: recovered.missing,
            remains,
            found,
        })))
    }

    /// Makes the next checkpoint rewrite a page with its missing payloads marked as lost, so that the replica
    /// can be opened, copied and backed up. Returns `false` if the feature level does not allow that.
    #[must_use]
    pub fn give_up_payloads(&self, incomplete: &IncompletePage) -> bool {
        let IncompletePage { page, found, .. } = incomplete;
        self.store().with_machine(|machine| machine.rewrite_page_with_losses(page, found.clone()))
    }

    /// Makes the rebuilt pages durable.
    ///
    /// # Errors
    /// As [`Group::checkpoint_now`].
    pub fn write_repairs(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(replica_maintenance::checkpoint(self, true))
    }

    /// Why this replica writes no checkpoints, if damage has stopped them.
    #[must_use]
    pub fn checkpoint_breakage(&self) -> Option<String> {
        self.store().checkpoint().breakage().map(|error| error.to_string())
    }

    /// Writes the whole checkpoint of the catalog from memory, which repairs any damage to it.
    ///
    /// # Errors
    /// When the store fails. No checkpoint is written until another call succeeds.
    ///
    /// # Panics
    /// If this is not the catalog.
    pub fn write_catalog_anew(&self) -> BoxFuture<'static, Result<(), Error>> {
        let store = self.store().clone();
        // Spawned, so that it cannot be cancelled: the state machine forgets the changes that it has handed
        // over.
        let writing = runtime::spawn(async move { store.write_catalog_anew().await });
        let failed = |why: tokio::task::JoinError| Error::Engine {
            operation: "write the catalog",
            why: why.to_string(),
        };
        Box::pin(async move { writing.await.map_err(failed)? })
    }
}
