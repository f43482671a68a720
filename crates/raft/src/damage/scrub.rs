//! Scrubs a replica's checkpoint: verifies its rows and payloads in the background, while it keeps changing.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::rows;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::SummaryCheck;

use crate::group::Group;
use crate::machine_store::MachineStore;

/// The position of a scrub pass in a checkpoint.
///
/// A queue may grow faster than it is scrubbed, and the pass would chase it forever. So the pass reads no
/// more of one queue's pages than the size of the whole checkpoint when it reached them. Newer pages have
/// higher keys, and are left to the next pass.
#[derive(Debug, Default)]
pub struct ScrubCursor {
    /// The last key that was read, or a key behind the pages of a queue.
    after: Option<Bytes>,
    /// How many more bytes the pass may read in that key's table.
    table_bytes_left: u64,
}

impl Group {
    /// The size of the rows in this replica's checkpoint, bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.store().checkpoint().rows().manifest().map_or(0, |manifest| manifest.row_bytes)
    }

    /// The size of the checkpoint's pages that have an index, and that startup therefore skips, in bytes.
    #[must_use]
    pub fn indexed_bytes(&self) -> u64 {
        self.store().checkpoint().rows().summarized_bytes()
    }

    /// The bytes that this replica's startup skipped; 0 once a scrub pass has finished.
    #[must_use]
    pub fn unread_bytes(&self) -> u64 {
        self.store().checkpoint().unread_bytes.load(Ordering::Relaxed)
    }

    /// Whether this replica failed to start from its page indexes, although its rows were intact. That costs
    /// only time, so tests would not notice it otherwise.
    #[must_use]
    pub fn had_wrong_index(&self) -> bool {
        self.store().checkpoint().had_wrong_index.load(Ordering::Relaxed)
    }

    /// Checks the next page index at or after the key `from`, and returns `None` at the end. A corrupt index
    /// is rebuilt later. If the store has lost pages that it covers, checkpoints are suspended until the
    /// replica is refilled.
    ///
    /// # Errors
    /// As [`Self::scrub_step`].
    pub fn scrub_index(&self, from: Bytes) -> BoxFuture<'_, Result<Option<SummaryCheck>, Error>> {
        Box::pin(async move {
            let checkpoint = self.store().checkpoint();
            match checkpoint.run_job(move |rows| rows.check_summary(&from)).await {
                Err(error @ Error::Corrupt { .. }) => {
                    checkpoint.suspend(error).await;
                    Ok(None)
                }
                Err(error) if error.is_fatal() => {
                    checkpoint.report_fatal("delete a page index", &error);
                    Err(error)
                }
                checked => checked,
            }
        })
    }

    /// Verifies about `bytes_max` of the next rows. Returns the bytes read, or `None` at the end. Records
    /// corrupt rows for repair, and also pages that lack payloads, which another replica may have by now.
    ///
    /// # Errors
    /// When the store fails as a whole, or the replica is closed.
    pub fn scrub_step<'a>(
        &'a self,
        cursor: &'a mut ScrubCursor,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<Option<u64>, Error>> {
        Box::pin(async move {
            let after = cursor.after.clone();
            let store = self.store().clone();
            let reading = self.store().checkpoint().run_job(move |rows| {
                let step = rows.scrub(after.as_deref(), bytes_max)?;
                for table in step.sound.chunk_by(|one, other| rows::is_same_table(&one.0, &other.0)) {
                    wrong_pages(&store, table).into_iter().for_each(|key| rows.note_damaged(key));
                }
                Ok(step.last_key.zip(Some(step.bytes)))
            });
            let Some((last_key, bytes)) = reading.await? else {
                self.store().checkpoint().unread_bytes.store(0, Ordering::Relaxed);
                return Ok(None);
            };
            cursor.advance(last_key, bytes, self.stored_bytes());
            Ok(Some(bytes))
        })
    }
}

/// The keys of the pages in `table` in which a live message's payload is missing or wrong.
fn wrong_pages<'a>(store: &MachineStore, table: &'a [(Bytes, Bytes)]) -> Vec<&'a Bytes> {
    let Some(uid) = store.read(|state| state.machine.owner_of_page(&table[0].0)) else { return Vec::new() };
    let is_wrong = |(key, row): &&(Bytes, Bytes)| {
        let Some(page) = store.read(|state| state.machine.page_in(uid, key)) else { return false };
        let payloads = Machine::payloads_in_page(row).unwrap_or_default();
        page.live
            .iter()
            .any(|check| payloads.get(&check.sequence).is_none_or(|payload| !check.matches(payload)))
    };
    table.iter().filter(is_wrong).map(|(key, _)| key).collect()
}

impl ScrubCursor {
    fn advance(&mut self, last_key: Bytes, read_bytes: u64, stored_bytes: u64) {
        let is_same_table = self.after.as_ref().is_some_and(|before| rows::is_same_table(before, &last_key));
        if !is_same_table {
            self.table_bytes_left = stored_bytes;
        } else if let Some(left) = self.table_bytes_left.checked_sub(read_bytes) {
            self.table_bytes_left = left;
        } else if let Some(behind) = rows::key_behind_pages(&last_key) {
            self.after = Some(behind);
            return;
        }
        self.after = Some(last_key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_reads_all_that_a_table_had_and_does_not_follow_its_growth() {
        let mut cursor = ScrubCursor::default();
        let is_past = |cursor: &ScrubCursor| cursor.after == Some(rows::page_key(7, u64::MAX));
        // Ten steps of 100 bytes were there at first, and each step finds twice as much more.
        let steps = (0..100).take_while(|step| {
            cursor.advance(rows::page_key(7, *step), 100, 1_000 + 200 * step);
            !is_past(&cursor)
        });
        assert!((10..=12).contains(&steps.count()));
    }
}
