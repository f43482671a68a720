//! The results of the comparison, and what Phalanx must achieve in it.

use std::fmt::Write as _;

use super::Trial;
use crate::nemesis::Slowness;

/// The trials of both systems under one slowness.
#[derive(Clone, Debug)]
pub struct Row {
    /// The slowness of all nodes.
    pub slowness: Slowness,
    /// The trials of Phalanx.
    pub phalanx: Vec<Trial>,
    /// The trials of etcd.
    pub etcd: Vec<Trial>,
}

/// Sorts after every time that was measured.
const NEVER: u64 = u64::MAX;

impl Row {
    /// Whether Phalanx wrote and recovered in every trial, and its median recovery is not above etcd's.
    pub fn holds(&self) -> bool {
        let is_served = |trial: &Trial| trial.write_ms.is_some() && trial.recovery_ms.is_some();
        let recovery_ms = |trials| median(&sorted(trials, |trial| trial.recovery_ms));
        self.phalanx.iter().all(is_served) && recovery_ms(&self.phalanx) <= recovery_ms(&self.etcd)
    }
}

/// The rows in Markdown: medians, and for recoveries also the least and the most.
pub fn table(rows: &[Row]) -> String {
    let mut text = String::from(
        "| Sync, ms | Round trip, ms | Kill to write, ms: Phalanx | etcd | One write, ms: Phalanx | etcd |\n\
         |---|---|---|---|---|---|\n",
    );
    for row in rows {
        let _ = write!(text, "| {} | {} |", row.slowness.sync_ms, row.slowness.round_trip_ms);
        for trials in [&row.phalanx, &row.etcd] {
            let times = sorted(trials, |trial| trial.recovery_ms);
            let [least, most] = [times.first(), times.last()].map(|ms| cell(ms.copied().unwrap_or(NEVER)));
            let _ = write!(text, " {} ({least} to {most}) |", cell(median(&times)));
        }
        for trials in [&row.phalanx, &row.etcd] {
            let _ = write!(text, " {} |", cell(median(&sorted(trials, |trial| trial.write_ms))));
        }
        text.push('\n');
    }
    text
}

fn sorted(trials: &[Trial], figure: impl Fn(&Trial) -> Option<u64>) -> Vec<u64> {
    let mut times: Vec<u64> = trials.iter().map(|trial| figure(trial).unwrap_or(NEVER)).collect();
    times.sort_unstable();
    times
}

fn median(sorted: &[u64]) -> u64 {
    sorted.get(sorted.len() / 2).copied().unwrap_or(NEVER)
}

fn cell(ms: u64) -> String {
    if ms == NEVER { "never".to_owned() } else { ms.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(phalanx: [Option<u64>; 3], etcd: [Option<u64>; 3]) -> Row {
        let trial = |recovery_ms| Trial { write_ms: Some(7), recovery_ms };
        let slowness = Slowness { sync_ms: 400, ..Slowness::default() };
        Row { slowness, phalanx: phalanx.map(trial).into(), etcd: etcd.map(trial).into() }
    }

    #[test]
    fn phalanx_must_always_recover_and_no_later_than_etcd() {
        assert!(row([Some(1), Some(2), Some(9)], [Some(2); 3]).holds());
        assert!(row([Some(9); 3], [Some(2), None, None]).holds());
        assert!(!row([Some(1), Some(3), Some(3)], [Some(2); 3]).holds());
        assert!(!row([Some(1), Some(1), None], [None; 3]).holds());
    }

    #[test]
    fn a_trial_that_never_recovered_shows_in_the_table() {
        let text = table(&[row([Some(30), None, Some(10)], [None; 3])]);
        assert!(
            text.ends_with("| 400 | 0 | 30 (10 to never) | never (never to never) | 7 | 7 |\n"),
            "{text}"
        );
    }
}
