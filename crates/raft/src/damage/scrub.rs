//! Reads through the checkpoint of a replica while it changes.

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::rows;
use phalanx_storage::Error;

use crate::group::Group;

/// How far a pass through a checkpoint is.
///
/// A queue may grow faster than it is read, and the pass would follow it for ever. So the pages of one queue
/// may take no more bytes than the whole checkpoint had when the pass came to them. Newer pages have higher
/// keys, and are left to the next pass.
#[derive(Debug, Default)]
pub struct ScrubCursor {
    /// The last key that was read, or a key behind the pages of a queue.
    after: Option<Bytes>,
    /// What the table of that key may still take, bytes.
    table_bytes_left: u64,
}

impl Group {
    /// The size of the rows in this replica's checkpoint, bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.store().checkpoint().rows().manifest().map_or(0, |manifest| manifest.row_bytes)
    }

    /// Reads about `bytes_max` of the next rows, and returns how many bytes that were; `None` at the end. It
    /// notes the rows that are damaged, and pages that lack payloads, which another replica may have by now.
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
            let reading = self.store().checkpoint().run_job(move |rows| {
                let step = rows.scrub(after.as_deref(), bytes_max)?;
                let lacking = step.sound.iter().filter(|(key, row)| Machine::has_lost_payloads(key, row));
                lacking.for_each(|(key, _)| rows.note_damaged(key));
                Ok(step.last_key.zip(Some(step.bytes)))
            });
            let Some((last_key, bytes)) = reading.await? else { return Ok(None) };
            cursor.advance(last_key, bytes, self.stored_bytes());
            Ok(Some(bytes))
        })
    }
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
