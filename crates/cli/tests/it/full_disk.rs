//! Consumers continue while the disk is full, and producers as soon as there is space again. These tests
//! mount a small file system.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use phalanx_client::{Client, Error, QueueSettings};
use phalanx_local_cluster::{ClusterOptions, LocalCluster, SmallDisk};

use crate::load::DEADLINE;

const QUEUE: &str = "orders";
const MIB: u64 = 1024 * 1024;
/// Size of the disk of all three nodes, each of which has a log of 80 MiB.
const DISK_BYTES: u64 = 1024 * MIB;
/// Body of a message, bytes.
const BODY_BYTES: usize = 2_000;
/// Messages in a batch.
const BATCH: usize = 50;
/// Most messages of one receive.
const RECEIVED: u32 = 500;
/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

async fn start(dir: &Path, engine: &str) -> LocalCluster {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    options.shards = 2;
    options.config = format!(
        "[wal]\nsegment_bytes = 16777216\nbudget_bytes = 83886080\n\n[limits]\nrequest_bytes = 4194304\n\n\
         [checkpoint]\nengine = \"{engine}\"\n"
    );
    LocalCluster::start(&options).await.expect("three nodes on an empty machine become a cluster")
}

/// A client with a short deadline, which reports refusals instead of retrying until they are over.
async fn connect_with_short_deadline(cluster: &LocalCluster) -> Client {
    let client = Client::builder().addresses(cluster.addresses()).request_deadline(Duration::from_secs(3));
    client.connect().await.expect("the cluster is there")
}

/// Sends a batch, and returns the sequences of its messages.
async fn send(client: &Client) -> Result<Vec<u64>, Error> {
    let sent = client.send(QUEUE, (0..BATCH).map(|_| vec![b'x'; BODY_BYTES])).await?;
    Ok(sent.into_iter().map(|sent| sent.sequence).collect())
}

/// Sends until the node refuses, because the disk is nearly full.
async fn send_until_refused(client: &Client, confirmed: &mut BTreeSet<u64>) {
    let begin = Instant::now();
    loop {
        match send(client).await {
            Ok(sequences) => confirmed.extend(sequences),
            Err(Error::Overloaded { message, retry_after }) if message.contains("nearly full") => {
                assert!(!retry_after.is_zero(), "it says when to try again");
                return;
            }
            // These sends reached the log before the nodes checked their disk.
            Err(Error::OutcomeUnknown { .. } | Error::Overloaded { .. }) => {}
            Err(error) => panic!("{error:?}"),
        }
        assert!(begin.elapsed() < DEADLINE, "the disk is full, and messages are taken");
    }
}

/// Receives and acknowledges messages until all of `confirmed` have arrived.
async fn receive_all(client: &Client, mut confirmed: BTreeSet<u64>) {
    let receiver = client.receiver(QUEUE);
    let begin = Instant::now();
    while !confirmed.is_empty() {
        let deliveries = receiver.receive(RECEIVED, Duration::from_secs(1)).await.expect("a receive goes on");
        confirmed.retain(|sequence| deliveries.iter().all(|delivery| delivery.sequence() != *sequence));
        let acks: Vec<_> = deliveries.into_iter().map(|delivery| delivery.ack()).collect();
        for ack in acks {
            ack.await.expect("an acknowledgement goes on");
        }
        assert!(begin.elapsed() < 2 * DEADLINE, "{} confirmed messages are missing", confirmed.len());
    }
}

async fn consumers_go_on_while_the_disk_is_full(engine: &str) {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let dir = tempfile::tempdir().expect("a directory for the test");
    let disk = SmallDisk::mount(dir.path(), DISK_BYTES);
    let mut cluster = start(dir.path(), engine).await;
    let client = connect_with_short_deadline(&cluster).await;
    client.admin().create_queue(QUEUE, QueueSettings::default()).await.expect("a new queue");
    let mut confirmed = BTreeSet::new();
    for _ in 0..100 {
        confirmed.extend(send(&client).await.expect("there is space"));
    }
    // Sends are in flight when the disk suddenly becomes full.
    let sending = tokio::spawn({
        let client = client.clone();
        async move {
            let mut confirmed = BTreeSet::new();
            send_until_refused(&client, &mut confirmed).await;
            confirmed
        }
    });
    disk.fill();
    confirmed.extend(sending.await.expect("it was refused in the end"));
    receive_all(&client, confirmed).await;
    for node in cluster.nodes() {
        assert!(node.exited().is_none(), "node {} ended; its log: {:?}", node.id(), node.log_path());
    }
    disk.free();
    let begin = Instant::now();
    let confirmed = loop {
        match send(&client).await {
            Ok(sequences) => break sequences.into_iter().collect(),
            Err(error) => {
                assert!(begin.elapsed() < DEADLINE, "there is space, and messages are refused: {error}")
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    };
    receive_all(&client, confirmed).await;
    for node in cluster.nodes() {
        assert!(node.exited().is_none(), "node {} ended; its log: {:?}", node.id(), node.log_path());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the right to mount: `.ci/run full-disk`"]
async fn consumers_go_on_while_the_disk_is_full_and_producers_when_there_is_space_with_sled() {
    consumers_go_on_while_the_disk_is_full("sled").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the right to mount: `.ci/run full-disk`"]
async fn consumers_go_on_while_the_disk_is_full_and_producers_when_there_is_space_with_redb() {
    consumers_go_on_while_the_disk_is_full("redb").await;
}
