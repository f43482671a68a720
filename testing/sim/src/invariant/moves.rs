//! A move may fail under faults, but never because its copy differs from the queue.

use super::Index;
use crate::history::{EventKind, History};

/// How the reason begins if a destination has refused what it was sent.
const REFUSAL: &str = "the copy was discarded:";

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    for (at, event) in history.events.iter().enumerate() {
        if let EventKind::MoveFailed { uid, why } = &event.kind
            && why.contains(REFUSAL)
        {
            return Err(format!("event {at}: queue {uid}: {why}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;

    #[test]
    fn only_a_copy_that_differs_is_a_violation() {
        let failed = |why: &str| EventKind::MoveFailed { uid: 1, why: why.to_owned() };
        let mut story = HistoryBuilder::new();
        story.add(failed("it was deleted")).check("exact-moves", true);
        story.add(failed(REFUSAL)).check("exact-moves", false);
    }
}
