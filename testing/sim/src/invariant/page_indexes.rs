//! However a process ends, its page indexes give the state that their pages give.

use super::Index;
use crate::history::{EventKind, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    for (at, event) in history.events.iter().enumerate() {
        if let EventKind::WrongPageIndex { node, group } = &event.kind {
            return Err(format!("event {at}: node {node} had a wrong page index in group {group}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use crate::history::EventKind;

    #[test]
    fn a_wrong_index_is_a_violation_although_the_replica_starts() {
        let mut story = HistoryBuilder::new();
        story.add(EventKind::WrongPageIndex { node: 1, group: 2 }).check("indexes-match-pages", false);
    }
}
