//! Backs up a cluster under load, and restores the backup into another one.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use phalanx_client::{
    Annotations, Client, Conditions, Extended, Id, Message, QueueSettings, SubscriptionSettings,
    TopicSettings,
};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use tokio::task::JoinSet;

const ORDERS: &str = "orders";
const NEWS: &str = "news";
const COPIES: &str = "copies";
const AUDIT: &str = "news/audit";
const PRODUCERS: u64 = 3;
/// Sends of each producer before the backup begins.
const SENDS_MIN: usize = 150;
const DEADLINE: Duration = Duration::from_secs(60);

/// What was confirmed: request id and sequence of each sent body, published bodies, and acknowledged bodies.
#[derive(Default)]
struct ConfirmedMessages {
    sent: Mutex<BTreeMap<String, (Id, u64)>>,
    published: Mutex<Vec<String>>,
    acked: Mutex<BTreeSet<String>>,
    stop: AtomicBool,
}

impl ConfirmedMessages {
    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

async fn start(dir: &Path, nodes: usize, shards: u64) -> (LocalCluster, Client) {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    (options.nodes, options.shards) = (nodes, shards);
    let cluster = LocalCluster::start(&options).await.expect("free nodes become a cluster");
    let client = Client::connect(cluster.addresses()).await.expect("the cluster is there");
    (cluster, client)
}

fn message(body: &str) -> Message {
    let producer = body.split(' ').next().expect("a producer").to_owned();
    Message::new(body.to_owned()).group(producer).deduplication_id(format!("id {body}"))
}

async fn produce(client: Client, producer: u64, confirmed: Arc<ConfirmedMessages>) {
    for number in 0.. {
        if confirmed.stopped() {
            return;
        }
        let (body, id) = (format!("{producer} {number}"), client.random_id());
        let sent = client.send_with_id(ORDERS, [message(&body)], id).await.expect("the cluster works");
        confirmed.sent.lock().insert(body, (id, sent[0].sequence));
    }
}

async fn publish(client: Client, confirmed: Arc<ConfirmedMessages>) {
    for number in 0.. {
        if confirmed.stopped() {
            return;
        }
        let body = number.to_string();
        client.send(NEWS, [Message::new(body.clone())]).await.expect("the cluster works");
        confirmed.published.lock().push(body);
    }
}

async fn consume(client: Client, confirmed: Arc<ConfirmedMessages>) {
    // A long lease, because a lease that ends takes the later leases of its group with it.
    let receiver = client.receiver(ORDERS).lease(Duration::from_secs(600));
    while !confirmed.stopped() {
        for delivery in receiver.receive(3, Duration::from_millis(50)).await.expect("the cluster works") {
            let body = String::from_utf8(delivery.body().to_vec()).expect("text");
            // Recorded before the acknowledgement, which can take effect although its answer comes after the
            // test has stopped.
            if delivery.sequence() % 3 == 0 {
                confirmed.acked.lock().insert(body);
                delivery.ack().await.expect("the lease is long enough");
            }
        }
    }
}

pub fn phalanx(addresses: &[String], words: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_phalanx"));
    command.args(words).env("PHALANX_SERVERS", addresses.join(",")).stdin(Stdio::null());
    command.output().expect("the binary is built")
}

#[track_caller]
pub fn ok(output: &Output) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    text(&output.stdout)
}

/// Receives and acknowledges all messages of a queue, in the order of delivery.
async fn drain(client: &Client, queue: &str) -> Vec<String> {
    let receiver = client.receiver(queue);
    let mut bodies = Vec::new();
    loop {
        let deliveries = receiver.receive(500, Duration::from_secs(1)).await.expect("the queue is there");
        if deliveries.is_empty() {
            let info = client.admin().queue_info(queue).await.expect("the queue is there");
            if info.ready + info.leased == 0 {
                return bodies;
            }
        }
        bodies.extend(deliveries.iter().map(|one| String::from_utf8(one.body().to_vec()).expect("text")));
        // One after the other, the acks could outlast the lease.
        let acks = deliveries.into_iter().map(|delivery| delivery.ack());
        futures::future::try_join_all(acks).await.expect("the lease is long enough");
    }
}

async fn prepare(client: &Client) {
    let admin = client.admin();
    // The topic is on the second shard, and forwards to a queue on the first.
    admin.create_queue(ORDERS, QueueSettings::default()).await.expect("a new queue");
    admin.create_topic(NEWS, TopicSettings::default()).await.expect("a new topic");
    admin.create_queue(COPIES, QueueSettings::default()).await.expect("a new queue");
    let mut partitioned = Extended::<QueueSettings>::default();
    partitioned.extra.parts = Some(2);
    admin.extended().create_queue("parted", "", partitioned, Annotations::new()).await.expect("a new queue");
    admin.create_subscription(NEWS, "audit", SubscriptionSettings::default()).await.expect("a new one");
    admin.create_binding(NEWS, "copy", COPIES, Conditions::default(), None).await.expect("a new one");
}

/// Backs up a cluster under load. Returns what was confirmed before the backup began: the sent bodies, and
/// the number of published ones.
async fn back_up(
    client: &Client,
    addresses: &[String],
    file: &Path,
    confirmed: &Arc<ConfirmedMessages>,
) -> (BTreeSet<String>, usize) {
    let mut load = JoinSet::new();
    for producer in 0..PRODUCERS {
        load.spawn(produce(client.clone(), producer, confirmed.clone()));
    }
    load.spawn(publish(client.clone(), confirmed.clone()));
    load.spawn(consume(client.clone(), confirmed.clone()));
    let begin = Instant::now();
    while confirmed.sent.lock().len() < SENDS_MIN * PRODUCERS as usize
        || confirmed.published.lock().len() < SENDS_MIN
    {
        assert!(begin.elapsed() < DEADLINE, "the load is slow");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let before: BTreeSet<String> = confirmed.sent.lock().keys().cloned().collect();
    let published = confirmed.published.lock().len();
    let (addresses, path) = (addresses.to_vec(), file.display().to_string());
    let made = tokio::task::spawn_blocking(move || phalanx(&addresses, &["backup", "create", &path])).await;
    ok(&made.expect("it ends"));
    assert!(confirmed.sent.lock().len() > before.len(), "sends went on while it was made");
    confirmed.stop.store(true, Ordering::Relaxed);
    while let Some(done) = load.join_next().await {
        done.expect("the load sees no error");
    }
    (before, published)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_has_all_that_was_confirmed_and_forgets_no_send() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("cluster.phx");
    let (mut old, client) = start(&dir.path().join("old"), 3, 2).await;
    prepare(&client).await;
    let confirmed = Arc::new(ConfirmedMessages::default());
    let (before, published) = back_up(&client, &old.addresses(), &file, &confirmed).await;
    old.stop().await.expect("a clean end");

    let checked = ok(&phalanx(&[], &["backup", "verify", &file.display().to_string()]));
    assert!(checked.contains("can be restored"), "{checked}");
    let (mut new, client) = start(&dir.path().join("new"), 1, 3).await;
    let restored = ok(&phalanx(&new.addresses(), &["backup", "restore", &file.display().to_string()]));
    assert!(restored.contains("3 queues, 1 topics, 1 subscriptions, 1 bindings"), "{restored}");

    // Repeated sends are recognized both before and after the messages are consumed.
    for round in 0..2 {
        for body in before.iter().step_by(7) {
            let (id, sequence) = confirmed.sent.lock()[body];
            let again = client.send_with_id(ORDERS, [message(body)], id).await.expect("it is remembered");
            assert_eq!(again[0].sequence, sequence, "{body}: the same request");
            let again = client.send(ORDERS, [message(body)]).await.expect("it is remembered");
            assert!(again[0].duplicate && again[0].sequence == sequence, "{body}: the same id");
        }
        if round == 0 {
            let found = drain(&client, ORDERS).await;
            let distinct: BTreeSet<String> = found.iter().cloned().collect();
            assert_eq!(distinct.len(), found.len(), "nothing is there twice");
            let acked = confirmed.acked.lock().clone();
            let missing: Vec<_> =
                before.iter().filter(|body| !distinct.contains(*body) && !acked.contains(*body)).collect();
            assert!(missing.is_empty(), "{} of {}: {missing:?}", missing.len(), before.len());
            assert!(before.iter().any(|body| !distinct.contains(body)), "some were settled for good");
        }
    }

    // The binding continues at its position, and forwards no message twice.
    client.send(NEWS, [Message::new("new")]).await.expect("the topic is there");
    let audit = drain(&client, AUDIT).await;
    let begin = Instant::now();
    let mut copies = Vec::new();
    while copies.last().is_none_or(|last| last != "new") {
        assert!(begin.elapsed() < DEADLINE, "{copies:?}");
        copies.extend(drain(&client, COPIES).await);
    }
    for (name, found) in [("the subscription", audit), ("the binding", copies)] {
        let (last, old) = found.split_last().expect("there are messages");
        assert_eq!(last, "new", "{name}");
        assert!(old.len() >= published, "{name} has {} of {published}", old.len());
        let expected: Vec<String> = (0..old.len()).map(|number| number.to_string()).collect();
        assert_eq!(old, expected, "{name}: each once, in order");
    }
    new.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_is_damaged_or_comes_too_late_leaves_the_cluster_as_it_was() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, client) = start(dir.path(), 1, 2).await;
    let addresses = cluster.addresses();
    let file = dir.path().join("one.phx");
    let (whole, damaged) = (file.display().to_string(), dir.path().join("damaged.phx").display().to_string());
    client.admin().create_queue(ORDERS, QueueSettings::default()).await.expect("a new queue");
    client.send(ORDERS, ["one", "two"]).await.expect("it is there");
    ok(&phalanx(&addresses, &["backup", "create", &whole]));
    assert_eq!(file.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
    let refused = |words: &[&str], says: &str| {
        let output = phalanx(&addresses, words);
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && error.contains(says), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    };
    refused(&["backup", "restore", &whole, "-o", "json"], "empty cluster");
    refused(&["backup", "create", &format!("{damaged}/one.phx")], "there is no folder");
    refused(&["backup", "create", &format!("{}/one.phx", "x".repeat(300))], "too long");

    client.admin().delete_queue(ORDERS).await.expect("it is there");
    let bytes = std::fs::read(&file).expect("a file");
    std::fs::write(&damaged, &bytes[..bytes.len() - 9]).expect("a file");
    refused(&["backup", "verify", &damaged], "cut");
    refused(&["backup", "restore", &damaged, "-o", "json"], "cut");
    let mut flipped = bytes.clone();
    flipped[bytes.windows(3).position(|part| part == b"two").expect("a body")] ^= 8;
    std::fs::write(&damaged, &flipped).expect("a file");
    refused(&["backup", "restore", &damaged, "-o", "json"], "damaged");
    assert!(client.admin().list_queues().await.expect("an answer").is_empty());

    ok(&phalanx(&addresses, &["backup", "restore", &whole]));
    assert_eq!(drain(&client, ORDERS).await, ["one", "two"]);
    cluster.stop().await.expect("a clean end");
}
