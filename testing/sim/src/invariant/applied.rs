//! The applied index, the term and the machine time of a process never go back.

use std::collections::BTreeMap;

use super::Index;
use crate::history::History;

pub(super) fn check(_: &History, index: &Index) -> Result<(), String> {
    let mut newest = BTreeMap::new();
    for (at, replica) in &index.replicas {
        let life = (replica.node, replica.process, replica.group, replica.replica);
        let before = newest.insert(life, (*at, replica));
        if let Some((before_at, before)) = before
            && (before.applied > replica.applied
                || before.term > replica.term
                || before.machine_time_ms > replica.machine_time_ms)
        {
            return Err(format!("event {before_at}: {before:?}; event {at}: {replica:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, replica};
    use crate::history::{EventKind, Replica};

    const NAME: &str = "applied-never-back";

    #[test]
    fn a_process_never_goes_back_and_a_new_one_may_begin_earlier() {
        let mut story = HistoryBuilder::new();
        story.replica(1, 5, 50).replica(1, 6, 60);
        let restarted = Replica { process: 2, ..replica(1, 5, 50) };
        story.clone().add(EventKind::Replica(restarted)).check(NAME, true);
        story.replica(1, 5, 50).check(NAME, false);
    }
}
