//! The runs of a comparison by workload and system, and their medians.

use std::collections::BTreeMap;

use super::Record;
use crate::system::SystemName;
use crate::workload::Workload;

/// All runs of a comparison.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    runs: BTreeMap<(Workload, SystemName), Vec<Record>>,
}

impl Summary {
    /// Groups the runs.
    pub fn of(records: impl IntoIterator<Item = Record>) -> Self {
        let mut summary = Self::default();
        for record in records {
            summary.runs.entry((record.workload, record.system)).or_default().push(record);
        }
        summary
    }

    /// All workloads that have runs.
    pub fn workloads(&self) -> Vec<Workload> {
        let mut all: Vec<Workload> = self.runs.keys().map(|(workload, _)| *workload).collect();
        all.dedup();
        all
    }

    /// All runs of a workload, by system.
    pub fn of_workload(&self, workload: Workload) -> impl Iterator<Item = (SystemName, &[Record])> {
        let all = self.runs.iter().filter(move |((of, _), _)| *of == workload);
        all.map(|((_, system), records)| (*system, records.as_slice()))
    }

    /// The median of a figure over the runs that count.
    pub fn median(
        &self,
        workload: Workload,
        system: SystemName,
        figure: impl Fn(&Record) -> Option<f64>,
    ) -> Option<f64> {
        median(self.runs.get(&(workload, system))?, figure)
    }
}

/// The median of a figure over the runs that count and have it. For an even number of runs, it is the mean of
/// the middle two.
pub fn median(records: &[Record], figure: impl Fn(&Record) -> Option<f64>) -> Option<f64> {
    let kept = records.iter().filter(|record| record.is_kept);
    let mut values: Vec<f64> = kept.filter_map(figure).collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(if values.len().is_multiple_of(2) { (values[middle - 1] + upper) / 2.0 } else { upper })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::disk::SyncLatency;

    /// A run with this throughput, messages per second.
    pub(in crate::report) fn run(system: SystemName, workload: Workload, per_second: f64) -> Record {
        let mut record = Record::new(system, "1.0", workload, SyncLatency { p50_ms: 0.5, p99_ms: 1.0 });
        record.sent_per_second = Some(per_second);
        record.consumed_per_second = Some(per_second + 1.0);
        record.confirmed = 1000;
        record
    }

    #[test]
    fn the_median_is_of_kept_runs_only() {
        let mut runs: Vec<Record> =
            [5.0, 1.0, 9.0, 700.0].map(|rate| run(SystemName::Nats, Workload::W2, rate)).into();
        runs[3].is_kept = false;
        let summary = Summary::of(runs);
        let rate = |record: &Record| record.throughput_per_second();
        assert_eq!(summary.median(Workload::W2, SystemName::Nats, rate), Some(5.0));
        assert_eq!(summary.median(Workload::W2, SystemName::Redis, rate), None);
        assert_eq!(summary.median(Workload::W2, SystemName::Nats, |record| record.disk_mb), None);
    }

    #[test]
    fn a_run_is_the_same_after_it_was_written() {
        let mut written = run(SystemName::NatsFsync, Workload::W2Large, 3.5);
        written.verdict.duplicated = 7;
        let line = serde_json::to_string(&written).unwrap();
        assert!(line.contains(r#""system":"nats-fsync""#) && line.contains(r#""duplicated":7"#), "{line}");
        assert!(line.contains(r#""workload":"w2-1k""#) && !line.contains('\n'), "{line}");
        assert_eq!(serde_json::from_str::<Record>(&line).unwrap(), written);
    }
}
