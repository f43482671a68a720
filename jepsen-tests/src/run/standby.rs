//! The node of the workload `standby`. It follows the cluster under the faults, and is cut off under load.
//! It is promoted only when the cluster has stopped, which a promotion would otherwise do.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use phalanx_client::{Client, PromoteMode};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Settings;
use super::finish::note_panics;
use crate::cluster::{Cluster, Node};
use crate::history::{Facts, Function, Index, Kind, Recorder};
use crate::nemesis::Needs;
use crate::net::{Network, PORTS};
use crate::workload::backups::{DEADLINE, Outcome, note_messages, within_deadline};

const POLL_PAUSE: Duration = Duration::from_millis(200);
/// The group of the catalog in a report.
const CATALOG: u64 = 0;

pub(super) struct Standby {
    node: Node,
    network: Arc<Network>,
    client: Client,
    recorder: Recorder,
    /// From the start of the faults until the cut.
    follows_for: Duration,
    /// Whether it is killed at the cut, so that only what is on its disk counts.
    is_killed: bool,
}

impl Standby {
    /// Starts the cluster's standby, if it has one, and waits for its first copy.
    pub async fn start(
        settings: &Settings,
        cluster: &mut Cluster,
        recorder: &Recorder,
    ) -> Outcome<Option<Self>> {
        let Some(mut node) = cluster.standby.take() else { return Ok(None) };
        let network = Arc::clone(cluster.network());
        node.set_environment("PHALANX_CLUSTER_STANDBY_OF", cluster.peers_of(node.id()));
        network.started(node.id(), node.spawn()?);
        let address = format!("http://{}:{}", network.host(node.id()), PORTS[0]);
        let client = Client::builder().addresses([address]).request_deadline(DEADLINE).build()?;
        wait_until_current(&client).await?;
        // Inverted, so that these draws do not repeat those of the plan of faults.
        let mut random = SmallRng::seed_from_u64(!settings.seed);
        let follows_for = settings.time.mul_f64(random.random_range(0.4..1.0));
        // After a restart, the reported times rely on the clocks of the members.
        let has_true_clocks = settings.faults.iter().all(|fault| fault.needs() != Needs::FakeTime);
        let is_killed = has_true_clocks && random.random_bool(0.3);
        Ok(Some(Self { node, network, client, recorder: recorder.clone(), follows_for, is_killed }))
    }

    /// Runs `faults`, and cuts the standby off at its moment, or at their end if that comes first.
    pub async fn cut_off_during(&mut self, faults: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let mut faults = Box::pin(faults);
        match tokio::time::timeout(self.follows_for, &mut faults).await {
            Ok(ended) => ended.and(self.cut_off().await),
            Err(_) => tokio::try_join!(self.cut_off(), faults).map(drop),
        }
    }

    async fn cut_off(&mut self) -> io::Result<()> {
        self.note_exit();
        if self.is_killed {
            self.node.kill().await?;
        }
        self.network.cut_off(self.node.id()).await?;
        let note = self.is_killed.then(|| "killed".to_owned());
        self.recorder.note(Function::CutOff, Kind::Info, Facts { note, ..Facts::default() });
        if !self.node.is_running() {
            self.network.started(self.node.id(), self.node.spawn()?);
        }
        Ok(())
    }

    /// Promotes the standby, notes the report and the messages that it has, and stops it.
    pub async fn finish(mut self) -> io::Result<()> {
        let (kind, facts) = match within_deadline(self.promote_and_read()).await {
            Ok(facts) => (Kind::Ok, facts),
            Err(error) => (Kind::Fail, Facts { error: Some(error.to_string()), ..Facts::default() }),
        };
        self.recorder.note(Function::Promotion, kind, facts);
        self.note_exit();
        self.node.stop().await?;
        note_panics(&self.node, &self.recorder);
        Ok(())
    }

    async fn promote_and_read(&self) -> Outcome<Facts> {
        let report = loop {
            // One node keeps fewer replicas than the cluster did, which needs force.
            match self.client.admin().promote(PromoteMode::Forced).await? {
                report if report.waits_for.is_none() => break report,
                _ => tokio::time::sleep(POLL_PAUSE).await,
            }
        };
        std::fs::write(self.node.dir().join("promotion"), format!("{report:#?}\n"))?;
        let queues = self.client.admin().list_queues().await?;
        let used_shards: Vec<u64> = queues.iter().map(|queue| queue.shard).collect();
        let times = report.groups.iter().map(|group| (group.group, group.complete_until));
        let earliest = earliest_time(times, &used_shards);
        let now_ns = self.recorder.now_ns();
        let age = earliest.map(|time| time.elapsed().unwrap_or_default());
        let complete_ns = age.map(|age| now_ns.saturating_sub(age.as_nanos() as u64));
        note_messages(&self.client, &self.recorder, &Index::new(&self.recorder.events())?, None).await?;
        let objections = (!report.objections.is_empty()).then(|| report.objections.join("; "));
        Ok(Facts { complete_ns, objections, ..Facts::default() })
    }

    fn note_exit(&mut self) {
        if let Some(status) = self.node.take_exit() {
            let (node, note) = (Some(self.node.id()), Some(status.to_string()));
            self.recorder.note(Function::Exit, Kind::Info, Facts { node, note, ..Facts::default() });
        }
    }
}

/// Waits until the standby is said to have all that was confirmed before this call.
pub(super) async fn wait_until_current(client: &Client) -> Outcome {
    let begin = Instant::now();
    within_deadline(async {
        loop {
            let waited = begin.elapsed();
            let nodes = client.admin().standbys().await?.nodes;
            if nodes.iter().any(|node| node.lag.is_some_and(|lag| lag < waited)) {
                return Ok(());
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
    })
    .await
}

/// Until when the report promises that all queues are complete. A shard that was added just before the cut
/// may have no time. If it has no queue either, the times of the others cover every message.
fn earliest_time(
    times: impl IntoIterator<Item = (u64, Option<SystemTime>)>,
    used_shards: &[u64],
) -> Option<SystemTime> {
    let needs_time = |group: &u64| *group == CATALOG || used_shards.contains(group);
    let counted = times.into_iter().filter(|(group, time)| time.is_some() || needs_time(group));
    counted.map(|(_, time)| time).min().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shard_without_queues_may_lack_a_time() {
        let at = |seconds| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        let times = [(CATALOG, at(7)), (1, at(6)), (2, at(5)), (3, None)];
        assert_eq!(earliest_time(times, &[1]), at(5));
        assert_eq!(earliest_time(times, &[1, 3]), None);
        assert_eq!(earliest_time([(CATALOG, None), (1, at(6))], &[1]), None);
    }
}
