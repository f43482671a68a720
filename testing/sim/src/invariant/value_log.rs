//! However a process ends, every value that its checkpoint store points to is in the value log.

use super::Index;
use crate::history::{EventKind, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    for (at, event) in history.events.iter().enumerate() {
        if let EventKind::ValueLost { node, place, is_damaged: false } = &event.kind {
            return Err(format!("event {at}: node {node} has lost the value in {place}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use crate::history::EventKind;

    #[test]
    fn only_a_flipped_bit_may_cost_a_value() {
        let lost = |is_damaged| EventKind::ValueLost { node: 1, place: "1.values at 0".into(), is_damaged };
        let mut story = HistoryBuilder::new();
        story.add(lost(true)).check("value-before-pointer", true);
        story.add(lost(false)).check("value-before-pointer", false);
    }
}
