//! On every replica, each message that a queue has accepted is still there or has ended for a reason. The
//! counts are in the digest, so `equal-digests` shows that all replicas have the same ones.

use super::Index;
use crate::history::{EventKind, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    for (at, event) in history.events.iter().enumerate() {
        if let EventKind::UnbalancedBooks { node, books } = &event.kind {
            return Err(format!("event {at}: node {node} had {books}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use crate::history::EventKind;

    #[test]
    fn books_that_do_not_balance_are_a_violation() {
        let mut story = HistoryBuilder::new();
        story.add(EventKind::UnbalancedBooks { node: 1, books: String::new() }).check("books-balance", false);
    }
}
