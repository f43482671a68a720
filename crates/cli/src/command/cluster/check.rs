//! `phalanx check`: one line and an exit status in the form of monitoring plugins (0 ok, 1 warning, 2
//! critical, 3 unknown).

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use phalanx_client::{Error, QueueInfo};
use phalanx_operator::books::discard_reasons;
use phalanx_operator::cluster::{ClusterView, group_name};
use serde::Serialize;

use super::verdict::{CheckLevel, Verdict};
use crate::args::{CheckArgs, CheckCommand, CheckQueueArgs, CommonArgs};
use crate::command::connect;
use crate::terminal::output::{self, Failure, Outcome, duration, millis};

/// A change of the clocks is reported for this long.
const CLOCK_STEP_REPORTED: Duration = Duration::from_secs(24 * 60 * 60);

/// Exit status when a wrong command line or configuration prevents the check.
pub const EXIT_CHECK_UNKNOWN: u8 = CheckLevel::Unknown as u8;

/// Result of a check.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    #[serde(flatten)]
    verdict: Verdict,
    /// Worth knowing, but not a problem.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
    /// Printed when there are no problems.
    summary: String,
    /// Performance data: names and values for graphs.
    metrics: Vec<(&'static str, u64)>,
}

impl Finding {
    pub(super) fn new(summary: String, metrics: Vec<(&'static str, u64)>) -> Self {
        Self { verdict: Verdict::default(), notes: Vec::new(), summary, metrics }
    }

    pub(super) fn add(&mut self, level: CheckLevel, what: String) {
        self.verdict.add(level, what);
    }

    pub(super) fn note(&mut self, what: String) {
        self.notes.push(what);
    }

    /// The line that is printed: the worst problem first, then the performance data.
    fn line(&self) -> String {
        let name = self.verdict.status.name();
        let main_text = self.verdict.problems().unwrap_or_else(|| self.summary.clone());
        let text = [&[main_text], &self.notes[..]].concat().join("; ");
        let mut line = format!("PHALANX {name}: {text}");
        for (index, (name, value)) in self.metrics.iter().enumerate() {
            let _ = write!(line, "{}{name}={value}", if index == 0 { " | " } else { " " });
        }
        line
    }
}

/// Runs `phalanx check`.
pub async fn run(args: CheckArgs, common: &CommonArgs) -> Outcome {
    let finding = match run_check(args, common).await {
        Ok(finding) => finding,
        Err(failure) => {
            // An unreachable cluster is critical. A usage error says nothing about the cluster.
            let level = if failure.exit_code == output::EXIT_USAGE {
                CheckLevel::Unknown
            } else {
                CheckLevel::Critical
            };
            let mut finding = Finding::new(String::new(), Vec::new());
            finding.add(level, failure.message.replace('\n', " "));
            finding
        }
    };
    output::show(common.output, &finding, || finding.line())?;
    match finding.verdict.status {
        CheckLevel::Ok => Ok(()),
        level => Err(Failure::silent(level as u8)),
    }
}

async fn run_check(args: CheckArgs, common: &CommonArgs) -> Result<Finding, Failure> {
    let client = connect(common);
    match args.what {
        Some(CheckCommand::Node { port }) => super::check_node::check_node(port, common).await,
        Some(CheckCommand::Queue(args)) => {
            let admin = client.await?.admin();
            let mut finding = match admin.queue_info(&args.name).await {
                Ok(info) => check_queue(&args, &info),
                Err(error @ Error::QueueNotFound { .. }) => return Err(Failure::new(error.to_string())),
                Err(error) => return Err(error.into()),
            };
            // Discards are only a note: the status depends only on the thresholds that the caller has given.
            if let Ok(books) = admin.books(&args.name).await
                && books.discarded > 0
            {
                finding.note(format!("discarded so far: {}", discard_reasons(&books)));
            }
            Ok(finding)
        }
        Some(CheckCommand::Queues(args)) => {
            Ok(super::check_queues::check_queues(&client.await?, &args).await?)
        }
        Some(CheckCommand::Cluster { lag_warning }) => check_region(Some(lag_warning), common).await,
        None => check_region(None, common).await,
    }
}

/// Checks the cluster or the standby region to which the server belongs. Plain `check` has no
/// `lag_warning`, and also asks the gateways.
async fn check_region(lag_warning: Option<u64>, common: &CommonArgs) -> Result<Finding, Failure> {
    let client = tokio::select! {
        biased;
        client = connect(common) => client?,
        finding = super::standby::check_own_region(common) => return finding,
    };
    let cluster = ClusterView::take(&client.admin()).await?;
    let mut finding = check_cluster(&cluster, lag_warning.unwrap_or(u64::MAX));
    if lag_warning.is_none() && matches!(finding.verdict.status, CheckLevel::Ok) {
        Box::pin(super::check_queues::note_stalled_objects(&client, &mut finding)).await;
    }
    Ok(finding)
}

fn check_cluster(cluster: &ClusterView, lag_warning: u64) -> Finding {
    let groups = cluster.groups();
    let nodes = cluster.status.nodes.len();
    let lost = cluster.lost_nodes();
    let led = groups.iter().filter(|group| group.leader_node.is_some()).count();
    let lag = groups.iter().map(|group| group.lag).max().unwrap_or(0);
    let reached = nodes - lost.len();
    let summary = format!("{reached} of {nodes} nodes, {led} of {} groups led", groups.len());
    let metrics = vec![
        ("nodes", nodes as u64),
        ("nodes_reached", reached as u64),
        ("groups", groups.len() as u64),
        ("groups_led", led as u64),
        ("lag_entries", lag),
    ];
    let mut finding = Finding { verdict: Verdict::of(cluster), ..Finding::new(summary, metrics) };
    for group in groups.iter().filter(|group| group.lag > lag_warning) {
        let what = format!("{}: a replica is {} entries behind", group_name(group.group), group.lag);
        finding.add(CheckLevel::Warning, what);
    }
    note_clock_step(cluster, SystemTime::now(), &mut finding);
    finding
}

/// Reports the last time that the cluster's time of day was changed.
fn note_clock_step(cluster: &ClusterView, now: SystemTime, finding: &mut Finding) {
    let last = cluster.reports.values().filter_map(|report| report.status.clock.step).max();
    let Some((at, by_ms)) = last else { return };
    let since = now.duration_since(at).unwrap_or_default();
    if since < CLOCK_STEP_REPORTED {
        let by = duration(by_ms.unsigned_abs());
        let direction = if by_ms > 0 { "forwards" } else { "back" };
        finding
            .notes
            .push(format!("the clocks were set {direction} by {by}, {} ago", duration(millis(since))));
    }
}

fn check_queue(args: &CheckQueueArgs, info: &QueueInfo) -> Finding {
    let attached = info.consumers.iter().filter(|consumer| consumer.attached).count() as u64;
    let age_ms = info.oldest_age.map_or(0, millis);
    let metrics = vec![
        ("ready", info.ready),
        ("leased", info.leased),
        ("oldest_age_ms", age_ms),
        ("consumers", attached),
        ("bytes", info.bytes),
    ];
    let name = &args.name;
    let summary = format!("queue {name}: {} ready, {} leased, {attached} consumers", info.ready, info.leased);
    let mut finding = Finding::new(summary, metrics);
    let over = |limit: Option<u64>, value: u64| limit.is_some_and(|limit| value > limit);
    let level = |critical, warning, value| match (over(critical, value), over(warning, value)) {
        (true, _) => Some(CheckLevel::Critical),
        (false, true) => Some(CheckLevel::Warning),
        (false, false) => None,
    };
    if let Some(level) = level(args.ready_critical, args.ready_warning, info.ready) {
        finding.add(level, format!("queue {name}: {} messages wait", info.ready));
    }
    if let Some(level) = level(args.age_critical, args.age_warning, age_ms) {
        finding.add(level, format!("queue {name}: the oldest message is {} old", duration(age_ms)));
    }
    if args.consumers_min.is_some_and(|least| attached < least) {
        let what = format!("queue {name}: {attached} consumers are attached");
        finding.add(CheckLevel::Critical, what);
    }
    finding
}

#[cfg(test)]
mod tests {
    use phalanx_client::{ClockStatus, NodeResources};

    use super::*;
    use phalanx_operator::cluster::samples::{cluster_view, group, view};

    #[test]
    fn a_sound_cluster_is_ok_in_one_line() {
        let groups = || vec![group(0, Some(1), 3, 10), group(1, Some(2), 2, 50)];
        let all = [true; 3];
        let finding =
            check_cluster(&cluster_view((1..=3).map(|node| view(node, all, groups())).collect()), u64::MAX);
        assert_eq!(
            finding.line(),
            "PHALANX OK: 3 of 3 nodes, 2 of 2 groups led | nodes=3 nodes_reached=3 groups=2 groups_led=2 lag_entries=0"
        );
    }

    #[test]
    fn a_dead_node_is_a_warning_and_a_leaderless_shard_critical() {
        let reach = [true, true, false];
        let two_nodes =
            |leader| cluster_view([1, 2].map(|node| view(node, reach, vec![group(1, leader, 2, 5)])).into());
        let dead = check_cluster(&two_nodes(Some(1)), u64::MAX);
        assert_eq!(dead.verdict.status, CheckLevel::Warning);
        let leaderless = check_cluster(&two_nodes(None), u64::MAX);
        assert_eq!(leaderless.verdict.status, CheckLevel::Critical);
        assert!(
            leaderless.line().starts_with("PHALANX CRITICAL: shard 1 has no leader"),
            "{}",
            leaderless.line()
        );
    }

    #[test]
    fn a_clock_that_is_wrong_is_a_warning_and_clocks_that_were_set_are_told_for_a_day() {
        let hour = Duration::from_secs(3_600);
        let now = SystemTime::UNIX_EPOCH + 1_000 * hour;
        let told = |ahead_ms, ago: Duration| {
            let mut views: Vec<_> = (1..=3).map(|node| view(node, [true; 3], vec![])).collect();
            views[1].clock = ClockStatus { ahead_ms, step: Some((now - ago, -3_600_000)) };
            let cluster = cluster_view(views);
            let mut finding =
                Finding { summary: "fine".into(), metrics: Vec::new(), ..check_cluster(&cluster, u64::MAX) };
            note_clock_step(&cluster, now, &mut finding);
            finding.line()
        };
        assert_eq!(
            told(2_000, hour),
            "PHALANX OK: fine; the clocks were set back by 1 h 0 min, 1 h 0 min ago"
        );
        assert_eq!(
            told(-600_000, 25 * hour),
            "PHALANX WARNING: the clock of node 2 is 10 min 0 s behind the others'"
        );
    }

    #[test]
    fn a_disk_is_a_warning_when_little_is_free_for_its_size() {
        let told = |free_mib: u64, size_mib: u64| {
            let mut status = view(1, [true; 3], vec![]);
            let mut resources = NodeResources::default();
            resources.disk_free_bytes = Some(free_mib << 20);
            resources.disk_bytes = Some(size_mib << 20);
            status.resources = Some(resources);
            check_cluster(
                &cluster_view(vec![status, view(2, [true; 3], vec![]), view(3, [true; 3], vec![])]),
                u64::MAX,
            )
        };
        assert_eq!(
            [told(1_000, 10_000).verdict.status, told(5_000, 1_000_000).verdict.status],
            [CheckLevel::Ok; 2]
        );
        let line = told(900, 10_000).line();
        let expected = "PHALANX WARNING: the disk of node 1 is nearly full: 900 MiB are free (9 %) |";
        assert!(line.starts_with(expected), "{line}");
    }

    #[test]
    fn lag_counts_from_its_limit_on() {
        let views = || {
            cluster_view(vec![
                view(1, [true; 3], vec![group(1, Some(1), 2, 50)]),
                view(2, [true; 3], vec![group(1, Some(1), 2, 30)]),
                view(3, [true; 3], vec![group(1, Some(1), 2, 50)]),
            ])
        };
        assert_eq!(check_cluster(&views(), 20).verdict.status, CheckLevel::Ok);
        assert_eq!(check_cluster(&views(), 19).verdict.status, CheckLevel::Warning);
    }
}
