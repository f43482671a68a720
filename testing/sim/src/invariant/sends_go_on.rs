//! Wherever a quorum and the space exist, a send through any running node is confirmed, also during a fault.

use super::Index;
use crate::history::{EventKind, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    let mut steady = None;
    for event in &history.events {
        match &event.kind {
            EventKind::Steady { struck, .. } => steady = Some((event.at_us, struck)),
            EventKind::FailOver(_) => steady = None,
            EventKind::FailedProbe { node, began_us, why }
                if steady
                    .is_some_and(|(since_us, struck)| since_us <= *began_us && !struck.contains(node)) =>
            {
                return Err(format!("a send through node {node} from {began_us} µs has failed: {why}"));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant::history_builder::HistoryBuilder;

    #[test]
    fn a_send_may_fail_only_before_the_cluster_has_settled_or_on_a_node_that_is_down() {
        for (node, began_us, is_sound) in [(1, 0, true), (2, u64::MAX, true), (1, u64::MAX, false)] {
            let mut story = HistoryBuilder::new();
            story.pass_ms(5).add(EventKind::Steady { struck: vec![2], is_calm: false });
            story
                .add(EventKind::FailedProbe { node, began_us, why: "full".into() })
                .check("sends-go-on", is_sound);
        }
    }
}
