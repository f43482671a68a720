//! The books of the naive queue: a list with the reason of each message that has ended without an ack.

use phalanx_levels::Feature;
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::machine::Machine;

use super::queue::{Check, Queue, ensure};

impl Queue {
    /// Below the feature level, the books do not learn the reason.
    pub fn note_end(&mut self, reason: EndReason) {
        if reason != EndReason::Acked {
            self.ends.push((Feature::Books.is_in(self.level)).then_some(reason));
        }
    }

    pub fn compare_books(&self, machine: &Machine) -> Check {
        let books = machine.books(self.uid, machine.now_ms()).ok_or("no books")?;
        let count = |reason: Option<EndReason>| self.ends.iter().filter(|end| **end == reason).count() as u64;
        let expected = (self.totals.sent - count(None), self.messages.len() as u64, count(None) > 0);
        let found = (books.accepted, books.here, books.since_ms != 0);
        ensure!(found == expected && books.unaccounted() == 0, "{books:?}, not {expected:?}");
        for end in &books.ends {
            let is_ack = end.reason() == EndReason::Acked;
            let expected = if is_ack { self.totals.acked } else { count(Some(end.reason())) };
            ensure!(end.count == expected, "{end:?}, not {expected}");
        }
        Ok(())
    }
}
