//! Repairs of a running node that tests with real processes cannot trigger deterministically.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use memchr::memmem;
use phalanx_client::{Client, ConditionKind, ParkedReason, Peek, PeekState, QueueSettings};
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine, StoreCondition, open_sled};

use crate::damage::{agree, flip_bit};
use crate::support::{TestCluster, eventually, files};
use crate::topics::{client, drain};

/// A real store that can be made to fail as if its engine could not read its files.
struct FailingStore {
    inner: Arc<dyn Engine>,
    is_damaged: AtomicBool,
}

impl FailingStore {
    fn check(&self) -> Result<(), Error> {
        let damaged = || Error::Corrupt { what: "the tree".to_owned(), why: "the test says so".to_owned() };
        if self.is_damaged.load(Ordering::Relaxed) { Err(damaged()) } else { Ok(()) }
    }
}

impl Engine for FailingStore {
    fn write(&self, batch: Vec<(Vec<u8>, Option<Bytes>)>) -> Result<(), Error> {
        self.check().and_then(|()| self.inner.write(batch))
    }

    fn flush(&self) -> Result<(), Error> {
        self.inner.flush()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.check().and_then(|()| self.inner.get(key))
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error> {
        self.check().and_then(|()| self.inner.scan(start, end, rows_max, bytes_max))
    }

    fn disk_bytes(&self) -> u64 {
        self.inner.disk_bytes()
    }

    fn condition(&self) -> StoreCondition {
        StoreCondition {
            damage: self.check().err().map(|error| error.to_string()),
            ..StoreCondition::default()
        }
    }

    fn set_aside(&self) -> Result<PathBuf, Error> {
        self.inner.set_aside().inspect(|_| self.is_damaged.store(false, Ordering::Relaxed))
    }
}

fn bodies(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("message {number:04}")).collect()
}

fn has_condition(cluster: &TestCluster, node: u64, kind: ConditionKind) -> Option<()> {
    cluster.node(node).state().conditions().iter().any(|one| one.kind == kind).then_some(())
}

pub async fn checkpoint_all(cluster: &TestCluster, nodes: &[u64]) {
    agree(cluster).await;
    for replica in nodes.iter().flat_map(|node| cluster.node(*node).state().replicas()) {
        replica.group.checkpoint_now().await.unwrap();
    }
}

async fn create_and_send(client: &Client, settings: QueueSettings, count: usize) -> u64 {
    let queue = client.admin().create_queue("jobs", settings).await.unwrap();
    client.send("jobs", bodies(0..count)).await.unwrap();
    queue.shard
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_store_that_its_engine_cannot_read_is_replaced_once_the_other_nodes_can_do_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(FailingStore { inner: open_sled(dir.path()).unwrap(), is_damaged: false.into() });
    let mut cluster = TestCluster::new(3);
    cluster.set_engine(1, Arc::clone(&store) as Arc<dyn Engine>);
    cluster.start_all().await;
    let client = client(&cluster).await;
    let shard = create_and_send(&client, QueueSettings::default(), 50).await;
    checkpoint_all(&cluster, &[1, 2, 3]).await;
    client.admin().transfer_leader(shard, 1).await.unwrap();

    // Node 1 is needed for the majority, so it says what is wrong and goes on.
    cluster.stop(3).await;
    store.is_damaged.store(true, Ordering::Relaxed);
    eventually("it says so", async || has_condition(&cluster, 1, ConditionKind::Unrepaired)).await;
    client.send("jobs", bodies(50..100)).await.unwrap();
    assert!(store.is_damaged.load(Ordering::Relaxed), "the store was set aside too early");

    cluster.start_some(&[3]).await;
    eventually("it is repaired", async || {
        let status = cluster.node(1).state().scrub.status();
        (status.repaired == 4 && status.pending == 0).then_some(())
    })
    .await;
    checkpoint_all(&cluster, &[1]).await;
    assert!(dir.path().join("store-00000001.damaged-1").exists());
    // With the others gone, it must have a whole checkpoint of its own to open at all.
    cluster.stop_all().await;
    cluster.start_some(&[1]).await;
    eventually("it opens by itself", async || (cluster.node(1).state().replicas().len() == 4).then_some(()))
        .await;
    cluster.start_some(&[2, 3]).await;
    assert_eq!(drain(&client, "jobs", 100).await, bodies(0..100));
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_follower_that_needs_entries_which_are_damaged_everywhere_gets_a_copy_and_no_node_stops() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    cluster.stop(3).await;
    create_and_send(&client, QueueSettings::default(), 50).await;
    client.send("jobs", bodies(50..100)).await.unwrap();
    // After a start, no entry is in memory.
    cluster.stop_all().await;
    cluster.start_some(&[1, 2]).await;
    client.admin().create_queue("later", QueueSettings::default()).await.unwrap();
    for node in [1, 2] {
        eventually("it has applied its log", async || cluster.node(node).health().is_ready().then_some(()))
            .await;
    }
    let text = b"message 0010";
    for (path, bytes) in [1, 2].into_iter().flat_map(|node| files(&cluster.data_dir(node).join("wal"))) {
        memmem::find_iter(&bytes, text).for_each(|at| flip_bit(&path, at));
    }
    // Leaders read again for each attempt to reach node 3. Their last read may be from before the damage.
    let has_found = |node| cluster.node(node).state().scrub.status().found > 0;
    eventually("the damage is met", async || (has_found(1) || has_found(2)).then_some(())).await;
    cluster.start_some(&[3]).await;
    agree(&cluster).await;
    assert_eq!(drain(&client, "jobs", 100).await, bodies(0..100));
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}

/// Flips a bit of a message in a store that has no value log, and so keeps its pages as values.
pub fn damage_page(engine: &dyn Engine, text: &str) {
    let pairs = engine.scan(&[1], &[0xff], usize::MAX, usize::MAX).unwrap();
    let position = |value: &Bytes| memmem::find(value, text.as_bytes());
    let (key, value) = pairs.into_iter().find(|(_, value)| position(value).is_some()).expect("it is stored");
    let mut damaged = value.to_vec();
    damaged[position(&value).unwrap()] ^= 1;
    engine.write(vec![(key, Some(damaged.into()))]).unwrap();
}

/// A queue of three messages, of which one is good only on the node that is returned. That one is down.
async fn only_good_copy_down(text: &str) -> (TestCluster, Client, u64) {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    // Shorter than the wait for a node that may have the body.
    let settings = QueueSettings { lease: Some(Duration::from_secs(4)), ..QueueSettings::default() };
    let shard = create_and_send(&client, settings, 3).await;
    let leader = client.admin().queue_info("jobs").await.unwrap().leader_node;
    checkpoint_all(&cluster, &[1, 2, 3]).await;
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    client.admin().transfer_leader(shard, followers[0]).await.unwrap();
    cluster.stop(leader).await;
    for node in followers {
        damage_page(&*cluster.engine(node), text);
    }
    (cluster, client, leader)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_receive_that_waits_for_a_body_leaves_the_other_leases_of_its_consumer_alone() {
    const HOUR: Duration = Duration::from_secs(3600);
    let (_cluster, client, _) = only_good_copy_down("message 0000").await;
    let receiver = client.receiver("jobs");
    let take_next = async {
        let is_waiting = async || (client.admin().queue_info("jobs").await.ok()?.ready == 2).then_some(());
        eventually("the damaged message is leased", is_waiting).await;
        let delivery = receiver.receive(1, Duration::ZERO).await.unwrap().pop().expect("the second message");
        delivery.extend(Some(HOUR)).await.unwrap();
        delivery
    };
    let (waited, held) = tokio::join!(receiver.receive(1, Duration::ZERO), take_next);
    assert!(waited.unwrap().is_empty());
    let peek = Peek { sequences: vec![held.sequence()], ..Peek::default() };
    let state = client.admin().peek("jobs", peek).await.unwrap().messages.remove(0).state;
    assert!(matches!(state, PeekState::Leased { left, .. } if left > HOUR / 2), "{state:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_while_the_only_good_copy_is_down_leases_are_kept_and_its_message_is_parked_without_an_attempt() {
    let (mut cluster, client, good_node) = only_good_copy_down("message 0001").await;
    let mut consumer = client.consumer("jobs").open().await.unwrap();
    for expected in ["message 0000", "message 0002"] {
        let delivery = consumer.next().await.unwrap().unwrap();
        assert_eq!((&delivery.body()[..], delivery.attempt()), (expected.as_bytes(), 1));
        assert_eq!(delivery.redelivery(), None);
        delivery.ack().await.unwrap();
    }
    consumer.close().await.unwrap();
    eventually("it is named", async || {
        has_condition(&cluster, good_node % 3 + 1, ConditionKind::MessagesLost)
    })
    .await;

    cluster.start_some(&[good_node]).await;
    let parked = eventually("it can be read again", async || {
        client.admin().peek("jobs", Peek { parked: true, ..Peek::default() }).await.ok()?.messages.pop()
    })
    .await;
    assert_eq!((parked.attempts, parked.parked), (0, Some(ParkedReason::Damaged)));
    assert_eq!(client.admin().redrive("jobs", &[parked.sequence]).await.unwrap(), 1);
    assert_eq!(drain(&client, "jobs", 1).await, ["message 0001"]);
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
}
