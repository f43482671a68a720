//! A health verdict with its problems, as `check`, `cluster status` and `top` print it.

use phalanx_client::ConditionKind;
use phalanx_operator::cluster::{ClusterTrouble, ClusterView};
use serde::Serialize;

/// How severe a problem is. Its number is the exit status of `check`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckLevel {
    #[default]
    Ok = 0,
    Warning = 1,
    Critical = 2,
    Unknown = 3,
}

impl CheckLevel {
    /// The name that is printed.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// A list of problems, the worst first, and the highest severity among them.
#[derive(Debug, Default, Serialize)]
pub struct Verdict {
    pub status: CheckLevel,
    problems: Vec<VerdictLine>,
}

#[derive(Debug, Serialize)]
struct VerdictLine {
    level: CheckLevel,
    what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<u64>,
}

impl Verdict {
    /// The verdict on a cluster.
    pub fn of(cluster: &ClusterView) -> Self {
        let mut verdict = Self::default();
        for trouble in cluster.troubles() {
            verdict.insert(VerdictLine {
                level: level_of(&trouble),
                what: one_line(&trouble),
                kind: Some(trouble.kind()),
                node: trouble.node(),
                groups: trouble.groups().to_vec(),
            });
        }
        verdict
    }

    /// Adds a problem that only this command looks for.
    pub fn add(&mut self, level: CheckLevel, what: String) {
        self.insert(VerdictLine { level, what, kind: None, node: None, groups: Vec::new() });
    }

    /// All problems in one line; `None` if there is none.
    pub fn problems(&self) -> Option<String> {
        let texts: Vec<&str> = self.problems.iter().map(|problem| problem.what.as_str()).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    /// Such as `health: WARNING: node 3 does not answer`.
    pub fn line(&self) -> String {
        let problems = self.problems().map(|problems| format!(": {problems}")).unwrap_or_default();
        format!("health: {}{problems}", self.status.name())
    }

    fn insert(&mut self, problem: VerdictLine) {
        self.status = self.status.max(problem.level);
        let place = self.problems.partition_point(|earlier| earlier.level >= problem.level);
        self.problems.insert(place, problem);
    }
}

fn level_of(trouble: &ClusterTrouble) -> CheckLevel {
    match trouble {
        // Nodes that are far apart work as they were set up, so their distance must fail no monitor.
        ClusterTrouble::Reported { kind: ConditionKind::SlowLink, .. } => CheckLevel::Ok,
        _ if trouble.is_critical() => CheckLevel::Critical,
        _ => CheckLevel::Warning,
    }
}

/// A problem as one safe line. It may quote errors and names, and `|` would start the performance data of
/// `check`.
pub fn one_line(trouble: &ClusterTrouble) -> String {
    trouble.to_string().replace(|character: char| character.is_control() || character == '|', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_link_changes_no_exit_status_and_a_slow_disk_does() {
        let level = |kind| {
            let (groups, text) = (Vec::new(), String::new());
            level_of(&ClusterTrouble::Reported { node: 1, kind, is_critical: false, groups, text })
        };
        let levels = [ConditionKind::SlowLink, ConditionKind::SlowDisk].map(level);
        assert_eq!(levels, [CheckLevel::Ok, CheckLevel::Warning]);
    }
}
