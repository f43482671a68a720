//! The source side of a live move of queues to another shard: reads their rows at one checkpoint, and then a
//! journal of all later changes.
//!
//! Copying the rows may take arbitrarily long, so a journal that grows large is spooled to temporary rows on
//! disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_state_machine::command::{CatchUp, MoveProof, RestoredRow};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::machine::{Journal, MovingQueue};
use phalanx_state_machine::restore::migrated_row;
use phalanx_state_machine::rows::{self, Table};
use phalanx_storage::checkpoint::ScratchRows;
use prost::Message as _;

use super::reader::CheckpointReader;
use crate::group::Group;

/// The size of one read of rows, in bytes.
const ROWS_BYTES: usize = 2 * 1024 * 1024;
/// The journal size above which changes are spooled to disk, in bytes.
const UNSPOOLED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How often the journal's size is checked.
const SPOOL_INTERVAL: Duration = Duration::from_millis(50);

/// The journal of changes to the moving queues. Recording stops when this is dropped.
pub struct MoveJournal {
    group: Arc<Group>,
    migration_id: u64,
    /// The numbers of the journal pages in `scratch`. Locked while a page is being spooled, to keep the pages
    /// in order.
    spooled: tokio::sync::Mutex<Range<u64>>,
    scratch: Arc<Mutex<Option<ScratchRows>>>,
}

/// The rows of the moving queues, with the keys that they get on the destination.
pub struct MoveRows {
    checkpoint: CheckpointReader,
    by_source_row_uid: BTreeMap<QueueUid, MovingQueue>,
    /// The uid in the key of the last queue row. Rows without one are left over from a dropped queue.
    current_row_uid: QueueUid,
}

fn page_key(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

impl MoveJournal {
    /// Starts the journal for the queues of `migration_id`, and pins the checkpoint on which the journal
    /// builds.
    ///
    /// # Errors
    /// Here and in all other methods: the reason why this attempt cannot continue. A new attempt may succeed.
    pub async fn begin(
        group: Arc<Group>,
        migration_id: u64,
        row_uids_through: QueueUid,
    ) -> Result<(Self, MoveRows), String> {
        let index = group.store().with_machine(|machine| {
            machine.begin_journal(migration_id, row_uids_through);
            machine.applied_index()
        });
        let this = Self { group, migration_id, spooled: (0..0).into(), scratch: Arc::default() };
        let checkpoint = this.group.stream_checkpoint(index).await?;
        let by_source_row_uid = this.with_journal(|journal| {
            journal.skip_through(checkpoint.fields().index);
            journal.queues().map(|queue| (queue.source_row_uid, queue)).collect()
        })?;
        Ok((this, MoveRows { checkpoint, by_source_row_uid, current_row_uid: 0 }))
    }

    /// Spools the journal from memory to disk, and returns only on an error. Cancelling this future may lose
    /// a page.
    pub async fn keep_spooling(&self) -> String {
        loop {
            match self.spool_page().await {
                Ok(true) => {}
                Ok(false) => tokio::time::sleep(SPOOL_INTERVAL).await,
                Err(why) => return why,
            }
        }
    }

    /// Takes the oldest page of changes, which is empty if there are none.
    ///
    /// # Errors
    /// See [`Self::begin`].
    pub async fn next_page(&self) -> Result<Vec<Bytes>, String> {
        let mut spooled = self.spooled.lock().await;
        let Some(key) = spooled.next().map(page_key) else { return self.with_journal(Journal::take_page) };
        let scratch = Arc::clone(&self.scratch);
        let read = self.group.store().checkpoint().run_job(move |_| {
            let mut scratch = scratch.lock();
            let Some(rows) = scratch.as_mut() else { return Ok(None) };
            let page = rows.get(&key)?;
            rows.write(&[(key, None)]).map(|()| page)
        });
        let page = read.await.map_err(|error| error.to_string())?.ok_or("spooled changes are lost")?;
        CatchUp::decode(page).map(|page| page.entries).map_err(|error| error.to_string())
    }

    /// The approximate number of pages of changes that are waiting.
    ///
    /// # Errors
    /// See [`Self::begin`].
    pub async fn page_count(&self) -> Result<u64, String> {
        let spooled = self.spooled.lock().await;
        Ok(spooled.end - spooled.start + self.with_journal(|journal| journal.page_count() as u64)?)
    }

    /// The state of the closed queues, or `None` while any of their changes have not been taken.
    ///
    /// # Errors
    /// See [`Self::begin`].
    pub async fn proof(&self, uid: QueueUid) -> Result<Option<MoveProof>, String> {
        let proof = self.group.store().with_machine(|machine| machine.move_proof(uid, self.migration_id));
        let proof = proof.ok_or("the queue is not closed for this attempt")?;
        Ok((self.page_count().await? == 0).then_some(proof))
    }

    async fn spool_page(&self) -> Result<bool, String> {
        let mut spooled = self.spooled.lock().await;
        let surplus =
            |journal: &mut Journal| (journal.bytes() > UNSPOOLED_BYTES_MAX).then(|| journal.take_page());
        let Some(entries) = self.with_journal(surplus)? else { return Ok(false) };
        let key = page_key(spooled.end);
        let scratch = Arc::clone(&self.scratch);
        let write = self.group.store().checkpoint().run_job(move |store| {
            let page = CatchUp { entries, ..CatchUp::default() }.encode_to_vec();
            let mut scratch = scratch.lock();
            let rows = scratch.take().map_or_else(|| store.scratch(), Ok)?;
            scratch.insert(rows).write(&[(key, Some(page.into()))])
        });
        write.await.map_err(|error| error.to_string())?;
        spooled.end += 1;
        Ok(true)
    }

    fn with_journal<T>(&self, job: impl FnOnce(&mut Journal) -> T) -> Result<T, String> {
        let done = self.group.store().with_machine(|machine| machine.journal(self.migration_id).map(job));
        done.ok_or_else(|| "it had more changes or new subscriptions than a move can follow".to_owned())
    }
}

impl Drop for MoveJournal {
    fn drop(&mut self) {
        self.group.store().with_machine(|machine| machine.end_journal(self.migration_id));
    }
}

impl MoveRows {
    /// The next rows, in key order; empty at the end.
    ///
    /// # Errors
    /// See [`MoveJournal::begin`].
    pub async fn next_rows(&mut self) -> Result<Vec<RestoredRow>, String> {
        let last_row_uid = self.by_source_row_uid.keys().next_back().copied();
        let mut keys = Vec::new();
        let mut owners = Vec::new();
        while keys.is_empty() {
            let marks = self.checkpoint.next_marks(ROWS_BYTES).await.map_err(|error| error.to_string())?;
            if marks.first().is_none_or(|mark| rows::row_uid_of(&mark.key) > last_row_uid) {
                return Ok(Vec::new());
            }
            for mark in marks {
                if let Some(owner) = self.owner_of(&mark.key) {
                    keys.push(mark.key);
                    owners.push(owner);
                }
            }
        }
        let found = self.checkpoint.read(keys).await.map_err(|error| error.to_string())?;
        let pairs = found.iter().zip(owners);
        let moved = pairs.map(|((key, value), owner)| migrated_row(owner.uid, owner.row_uid, key, value));
        moved.collect::<Result<_, _>>().map_err(|error| error.to_string())
    }

    fn owner_of(&mut self, key: &Bytes) -> Option<MovingQueue> {
        let row_uid = rows::row_uid_of(key)?;
        let owner = *self.by_source_row_uid.get(&row_uid)?;
        if self.current_row_uid != row_uid && *key != rows::queue_row_key(row_uid, Table::Queue, &[]) {
            return None;
        }
        self.current_row_uid = row_uid;
        Some(owner)
    }
}
