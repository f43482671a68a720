//! No process ends by itself, refuses to start or panics, unless a planted fault explains it.

use super::Index;
use crate::history::{EventKind, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    for (at, event) in history.events.iter().enumerate() {
        if let EventKind::Stopped { node, why, planted: None } = &event.kind {
            return Err(format!("event {at}: node {node} stopped: {why}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use crate::history::EventKind;

    #[test]
    fn only_a_planted_fault_may_stop_a_process() {
        let stopped = |planted| EventKind::Stopped { node: 1, why: "sync failed".into(), planted };
        let mut story = HistoryBuilder::new();
        story.add(stopped(Some("failing sync"))).check("no-unplanned-stop", true);
        story.add(stopped(None)).check("no-unplanned-stop", false);
    }
}
