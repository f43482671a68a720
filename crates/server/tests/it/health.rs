//! An unhealthy node reports that everywhere, transfers its leaderships, and gets none until it has
//! recovered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx_client::{Client, ConditionKind, NodeCondition, QueueSettings};
use phalanx_proto::v1::TransferLeaderRequest;
use phalanx_server::platform::threads::{CommitterHandle, LogDriver};
use phalanx_server::{Node, Platform};
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine, MemoryEngine};
use phalanx_storage::wal::Wal;

use crate::support::{SOON, TestCluster, eventually, http_get};

const ILL: u64 = 3;
const GROUPS: [u64; 4] = [0, 1, 2, 3];

/// Holds up the threads that pass it while it is closed.
#[derive(Clone, Default)]
struct Gate(Arc<AtomicBool>);

/// Opens its gate when it is dropped, so that a test that fails can stop its nodes.
struct ClosedGate(Gate);

impl Gate {
    fn close(&self) -> ClosedGate {
        self.0.store(true, Ordering::Release);
        ClosedGate(self.clone())
    }

    fn pass(&self) {
        while self.0.load(Ordering::Acquire) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for ClosedGate {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Release);
    }
}

/// A log whose writes hang at a gate.
struct HangingLog(Gate);

/// Its thread ends when this is dropped.
struct HangingCommitter(Arc<AtomicU64>);

impl LogDriver for HangingLog {
    fn start(&self, wal: Arc<Wal>, _: Arc<dyn Fn(String) + Send + Sync>) -> Box<dyn CommitterHandle> {
        let heartbeat = Arc::new(AtomicU64::new(0));
        let (gate, alive) = (self.0.clone(), Arc::downgrade(&heartbeat));
        std::thread::spawn(move || {
            while let Some(heartbeat) = alive.upgrade() {
                heartbeat.fetch_add(1, Ordering::Relaxed);
                gate.pass();
                if !wal.commit_pending().expect("a sound disk") {
                    std::thread::sleep(Duration::from_millis(2));
                }
            }
        });
        Box::new(HangingCommitter(heartbeat))
    }
}

impl CommitterHandle for HangingCommitter {
    fn heartbeat(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A checkpoint store whose syncs hang at a gate.
struct HangingStore {
    gate: Gate,
    rows: MemoryEngine,
}

impl Engine for HangingStore {
    fn write(&self, batch: Vec<(Vec<u8>, Option<Bytes>)>) -> Result<(), Error> {
        self.rows.write(batch)
    }

    fn flush(&self) -> Result<(), Error> {
        self.gate.pass();
        self.rows.flush()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.rows.get(key)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error> {
        self.rows.scan(start, end, rows_max, bytes_max)
    }

    fn disk_bytes(&self) -> u64 {
        self.rows.disk_bytes()
    }
}

/// Three nodes with the queue `q`, and a client that calls only the node [`ILL`]. That one leads all groups,
/// and runs on the platform that `change` makes.
async fn led_by_one(change: impl FnOnce(Platform) -> Platform) -> (TestCluster, Client) {
    let mut cluster = TestCluster::new(3);
    let starting = Node::start(cluster.config(ILL).clone(), change(cluster.platform(ILL)));
    let (node, ()) = tokio::join!(starting, cluster.start_some(&[1, 2]));
    cluster.keep(ILL, node.unwrap());
    for node in 1..=3 {
        readiness(&cluster, node, "ready").await;
    }
    let builder = Client::builder().request_deadline(SOON).go_to_leader(false);
    let client = builder.addresses([cluster.client_address(ILL)]).connect().await.unwrap();
    client.admin().create_queue("q", QueueSettings::default()).await.unwrap();
    for group in GROUPS {
        eventually("it leads", async || give_leadership(&cluster, group).await.ok()).await;
    }
    (cluster, client)
}

async fn give_leadership(cluster: &TestCluster, group: u64) -> Result<(), tonic::Status> {
    cluster.cluster(1).transfer_leader(TransferLeaderRequest { group, node: ILL }).await.map(drop)
}

/// Waits until the response of `/readyz` begins with the given text.
async fn readiness(cluster: &TestCluster, node: u64, start: &str) {
    let address = &cluster.node(node).addresses().admin;
    let says_so = async || http_get(address, "/readyz").await.1.starts_with(start).then_some(());
    eventually(&format!("node {node} is {start}"), says_so).await;
}

async fn others_lead(cluster: &TestCluster, groups: &[u64]) {
    let leads = |node, group| cluster.node(node).state().replica(group).unwrap().is_leader();
    let all_led = async || groups.iter().all(|group| leads(1, *group) || leads(2, *group)).then_some(());
    eventually("other nodes lead", all_led).await;
}

async fn leadership_is_refused(cluster: &TestCluster, group: u64) {
    let know = |node| cluster.node(node).state().peers.is_unfit(ILL, group);
    eventually("the others know", async || (know(1) && know(2)).then_some(())).await;
    let refusal = give_leadership(cluster, group).await.unwrap_err();
    assert!(refusal.message().contains("is not fit to lead"), "{refusal}");
}

async fn condition(client: &Client, kind: ConditionKind) -> NodeCondition {
    let report = client.admin().report_of(ILL).await.unwrap();
    let found = report.conditions.iter().find(|condition| condition.kind == kind);
    found.unwrap_or_else(|| panic!("{kind:?} is not in {:?}", report.conditions)).clone()
}

async fn hung_disk_is_left_alone(mut cluster: TestCluster, client: Client, gate: &Gate, why: &str) {
    let closed = gate.close();
    client.send("q", ["before"]).await.unwrap();
    readiness(&cluster, ILL, &format!("not ready: its disk hangs: {why}")).await;
    others_lead(&cluster, &GROUPS).await;
    assert!(condition(&client, ConditionKind::DiskHangs).await.text.contains(why));
    let metrics = http_get(&cluster.node(ILL).addresses().admin, "/metrics").await.1;
    assert!(metrics.contains("phalanx_conditions{kind=\"disk_hangs\",severity=\"warning\"} 1"), "{metrics}");
    leadership_is_refused(&cluster, 1).await;
    client.send("q", ["through the node that hangs"]).await.unwrap();
    readiness(&cluster, 1, "ready").await;

    drop(closed);
    readiness(&cluster, ILL, "ready").await;
    assert_eq!(client.admin().queue_info("q").await.unwrap().ready, 2);
    cluster.stop_all().await;
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_log_hangs_says_so_hands_over_and_still_forwards_calls() {
    let gate = Gate::default();
    let log_driver = Arc::new(HangingLog(gate.clone()));
    let (cluster, client) = led_by_one(|platform| Platform { log_driver, ..platform }).await;
    hung_disk_is_left_alone(cluster, client, &gate, "the log").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_checkpoint_store_hangs_says_so_hands_over_and_still_forwards_calls() {
    let gate = Gate::default();
    let engine = Arc::new(HangingStore { gate: gate.clone(), rows: MemoryEngine::new() });
    let (cluster, client) = led_by_one(|platform| Platform { engine, ..platform }).await;
    hung_disk_is_left_alone(cluster, client, &gate, "checkpoints").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_hands_over_until_it_is_repaired() {
    let (mut cluster, client) = led_by_one(|platform| platform).await;
    let reported = Arc::clone(&cluster.node(ILL).state().health.reported);
    reported.report(2, ConditionKind::Damaged, "a row");
    others_lead(&cluster, &[2]).await;
    readiness(&cluster, ILL, "not ready: group 2: damaged, and being repaired: a row").await;
    leadership_is_refused(&cluster, 2).await;
    let damaged = condition(&client, ConditionKind::Damaged).await;
    assert_eq!((damaged.group, damaged.is_critical), (Some(2), false));

    reported.clear(2, ConditionKind::Damaged);
    readiness(&cluster, ILL, "ready").await;
    eventually("it may lead again", async || give_leadership(&cluster, 2).await.ok()).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_stays_ready_without_one_peer_but_not_without_both() {
    let mut cluster = TestCluster::started(3).await;
    cluster.crash(3).await;
    let is_missed = || !cluster.node(1).state().peers.get(3).unwrap().contact().answers();
    eventually("node 3 is missed", async || is_missed().then_some(())).await;
    readiness(&cluster, 1, "ready").await;
    // It must also become ready without it.
    cluster.stop(2).await;
    readiness(&cluster, 1, "not ready: it is cut off").await;
    cluster.start_some(&[2]).await;
    readiness(&cluster, 2, "ready").await;
    readiness(&cluster, 1, "ready").await;
    cluster.stop_all().await;
}

#[test]
fn the_manual_has_every_condition_with_what_follows_from_it() {
    let word = |is_so| if is_so { "no" } else { "yes" };
    let row = |kind: &ConditionKind| {
        let severity = if kind.is_critical() { "critical" } else { "warning" };
        format!(
            "| `{}` | {severity} | {} | {} |",
            kind.name(),
            word(kind.ends_readiness()),
            word(kind.bars_leading())
        )
    };
    let manual = include_str!("../../../../docs/operating/health.md");
    let missing: BTreeSet<String> =
        ConditionKind::ALL.iter().map(row).filter(|row| !manual.contains(row)).collect();
    assert_eq!(missing, BTreeSet::new());
}
