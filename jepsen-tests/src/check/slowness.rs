//! A majority whose disks and links work at all serves, within a time in proportion to its slowness.
//!
//! While a cluster is steadily slow, the nemesis makes demands of it, and notes how long each one took. That
//! a slow node does not end by itself is judged by `no-panic`.

use std::time::Duration;

use super::Finding;
use crate::history::{Function, Index, Kind};

/// The time that a demand may take on a fast cluster, with an election, on a busy machine.
const BASE: Duration = Duration::from_secs(10);
/// The syncs and round trips that it may take in addition. An election and a commit need about five; the
/// others are for terms that fail until the timers have followed, and for split votes.
const STEPS_MAX: u64 = 15;

/// How long a demand may take if no sync and no round trip is slower than this.
pub fn deadline(sync_ms: u64, round_trip_ms: u64) -> Duration {
    BASE + Duration::from_millis(STEPS_MAX * (sync_ms + round_trip_ms))
}

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("slow-majority");
    let mut most_percent = None;
    for note in index.noted(Function::Demand) {
        let facts = &note.facts;
        let sync_ms = facts.sync_ms.unwrap_or_default();
        let round_trip_ms = facts.round_trip_ms.unwrap_or_default();
        let deadline_ms = deadline(sync_ms, round_trip_ms).as_millis() as u64;
        let took_ms = facts.took_ms.unwrap_or_default();
        let what = facts.note.as_deref().unwrap_or_default();
        let slowness = format!("syncs of {sync_ms} ms and round trips of {round_trip_ms} ms");
        if note.kind == Kind::Ok && took_ms <= deadline_ms {
            finding.count("served", 1);
            most_percent = most_percent.max(Some(100 * took_ms / deadline_ms));
        } else if took_ms >= deadline_ms {
            let why = facts.error.as_deref().unwrap_or("it was late");
            finding.fault(format!("{what}: not served in {deadline_ms} ms, with {slowness}: {why}"));
        } else {
            finding.unknown(format!("{what}: given up after {took_ms} ms, before its deadline"));
        }
    }
    let demands = || index.noted(Function::Demand).map(|note| &note.facts);
    let slowest_sync_ms = demands().filter_map(|facts| facts.sync_ms).max();
    let slowest_round_trip_ms = demands().filter_map(|facts| facts.round_trip_ms).max();
    for (name, figure) in [
        ("slowest-sync-ms", slowest_sync_ms),
        ("slowest-round-trip-ms", slowest_round_trip_ms),
        ("percent-of-deadline", most_percent),
    ] {
        if let Some(figure) = figure {
            finding.count(name, figure as usize);
        }
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::super::history_builder::HistoryBuilder;
    use super::*;
    use crate::history::Facts;

    fn demanded(kind: Kind, sync_ms: u64, round_trip_ms: u64, took_ms: u64) -> HistoryBuilder {
        let facts = Facts {
            sync_ms: Some(sync_ms),
            round_trip_ms: Some(round_trip_ms),
            took_ms: Some(took_ms),
            ..Facts::default()
        };
        HistoryBuilder::of_class("plain").note(Function::Demand, kind, facts).clone()
    }

    #[test]
    fn a_slower_cluster_has_more_time() {
        demanded(Kind::Ok, 2_000, 0, 30_000).valid("slow-majority");
        demanded(Kind::Ok, 250, 0, 30_000).finds("slow-majority", "not served in 13750 ms");
        demanded(Kind::Ok, 0, 400, 15_000).valid("slow-majority");
        demanded(Kind::Ok, 0, 90, 15_000).finds("slow-majority", "not served in 11350 ms");
    }

    #[test]
    fn no_slowness_excuses_a_majority_that_never_serves() {
        demanded(Kind::Fail, 2_000, 400, 46_000).finds("slow-majority", "not served");
        demanded(Kind::Fail, 2_000, 400, 20_000).expect("slow-majority", Verdict::Unknown);
    }
}
