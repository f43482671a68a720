//! The queues that some message may reach from an exchange. Pure.

use std::collections::BTreeSet;

use super::Matching;
use super::router::alternate_of;
use crate::topology::records::Table;

/// Returns the queues that a message with any headers can reach, with `key` or else with any routing key. The
/// default exchange counts only with a key, since it leads to every queue.
pub(in crate::topology) fn reachable_queues<'a>(
    table: &'a Table,
    exchange: &'a str,
    key: Option<&'a str>,
) -> BTreeSet<&'a str> {
    let mut queues = BTreeSet::new();
    let mut visited = BTreeSet::new();
    let mut pending = vec![exchange];
    while let Some(name) = pending.pop() {
        let Some(exchange) = table.exchanges.get(name).filter(|_| visited.insert(name)) else { continue };
        if name.is_empty() {
            queues.extend(key);
            continue;
        }
        let matching = Matching::of(exchange);
        let mut targets = Vec::new();
        match (table.by_source.get(name), matching, key) {
            (None, ..) => {}
            (Some(index), Some(Matching::Direct), Some(key)) => targets.extend(index.equal_to(key)),
            (Some(index), Some(Matching::Topic), Some(key)) => {
                index.visit_matching(key, &mut |target| targets.push(target));
            }
            (Some(index), ..) => targets.extend(index.all()),
        }
        let may_miss = match matching {
            Some(Matching::Direct | Matching::Topic) => key.is_none(),
            other => other == Some(Matching::Headers),
        };
        pending.extend(alternate_of(table, exchange).filter(|_| may_miss || targets.is_empty()));
        for target in targets {
            if target.is_queue {
                queues.insert(&*target.name);
            } else {
                pending.push(&target.name);
            }
        }
    }
    queues
}
