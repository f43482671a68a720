//! Bits that flip under running nodes: nothing is lost while a good copy exists, and no node restarts.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::TryStreamExt as _;
use memchr::memmem;
use phalanx_client::{Client, Consumer, ParkedReason, Peek, QueueSettings, TopicSettings};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use serde_json::Value;

use crate::commands::Shell;
use crate::load::DEADLINE;
use crate::recovery::files_below;

/// Seven of them fill a page, and those of one queue are more than a leader keeps in memory.
const BODY_BYTES: usize = 1_100;
const MESSAGES: usize = 1_200;
/// The message whose body is damaged, from 0.
const VICTIM: usize = 100;
const POLL_PAUSE: Duration = Duration::from_millis(100);
const CONFIG: &str = "[wal]\nsegment_bytes = 1048576\nbudget_bytes = 16777216\n\
    [limits]\nrequest_bytes = 196608\npayload_memory_bytes = 1048576\n\
    [scrub]\ninterval_seconds = 0\nbytes_per_second = 1073741824\n";

struct Rig {
    cluster: LocalCluster,
    client: Client,
    shell: Shell,
    _dir: tempfile::TempDir,
}

impl Rig {
    async fn start(nodes: usize) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir.path());
        options.nodes = nodes;
        options.shards = 1;
        options.config = CONFIG.to_owned();
        let cluster = LocalCluster::start(&options).await.expect("a cluster");
        let client = Client::connect(cluster.addresses()).await.expect("the cluster is there");
        let shell =
            Shell { servers: cluster.addresses().join(","), contexts: dir.path().join("contexts.toml") };
        Self { cluster, client, shell, _dir: dir }
    }

    async fn create(&self, queue: &str, strict: bool) {
        let settings = QueueSettings { strict, max_deliveries: Some(1), ..QueueSettings::default() };
        self.client.admin().create_queue(queue, settings).await.expect("a new queue");
        self.fill(queue).await;
    }

    async fn create_topic(&self, topic: &str) {
        let settings = TopicSettings { retain: Some(Duration::from_secs(3600)), ..TopicSettings::default() };
        self.client.admin().create_topic(topic, settings).await.expect("a new topic");
        self.fill(topic).await;
    }

    async fn fill(&self, queue: &str) {
        for first in (0..MESSAGES).step_by(100) {
            let bodies = (first..first + 100).map(|number| body(queue, number));
            self.client.send(queue, bodies).await.expect("they are sent");
        }
    }

    /// The file of a node's value log that has these bytes, and where. Waits for the checkpoint.
    async fn find_value(&mut self, node: u64, bytes: &[u8]) -> (PathBuf, usize) {
        let dir = self.cluster.node(node).data_dir().join("checkpoint/sled/values");
        let begin = Instant::now();
        loop {
            for file in if dir.exists() { files_below(&dir) } else { Vec::new() } {
                let contents = fs::read(&file).unwrap_or_default();
                if let Some(at) = memmem::find(&contents, bytes) {
                    return (file, at);
                }
            }
            assert!(begin.elapsed() < DEADLINE, "node {node} has not stored it");
            tokio::time::sleep(POLL_PAUSE).await;
        }
    }

    async fn damage_body(&mut self, node: u64, queue: &str, number: usize) {
        let (file, at) = self.find_value(node, label(queue, number).as_bytes()).await;
        flip_bit(&file, at + BODY_BYTES / 2);
    }

    /// Has a node lead the shard that has followed so far, and so has no bodies in memory.
    async fn lead_from_disk(&mut self, queue: &str) -> u64 {
        let leader = self.client.admin().queue_info(queue).await.expect("it is there").leader_node;
        let follower = leader % 3 + 1;
        self.find_value(follower, label(queue, MESSAGES - 50).as_bytes()).await;
        self.client.admin().transfer_leader(1, follower).await.expect("it leads");
        follower
    }

    /// Has all nodes scrub, and returns the exit status and the report.
    fn scrub(&self) -> (i32, Value) {
        let (status, out) = self.shell.run("cluster scrub --start --wait -o json").status_and_output();
        (status, serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}")))
    }

    /// A start reads everything, so a node that says nothing then has a good copy.
    async fn assert_all_copies_are_good(&mut self) {
        for node in self.cluster.nodes() {
            assert!(node.exited().is_none(), "node {} has ended", node.id());
            node.kill().await.expect("it was running");
        }
        for node in self.cluster.nodes() {
            fs::write(node.log_path(), "").expect("its log");
            node.spawn().expect("it starts");
        }
        self.cluster.wait_ready(DEADLINE).await.expect("they come back");
        for node in self.cluster.nodes() {
            let log = fs::read_to_string(node.log_path()).expect("its log");
            assert!(!log.contains("damaged") && !log.contains("quarantined"), "node {}: {log}", node.id());
        }
    }
}

fn label(queue: &str, number: usize) -> String {
    format!("<{queue} {number:06}>")
}

fn body(queue: &str, number: usize) -> Bytes {
    format!("{:.<BODY_BYTES$}", label(queue, number)).into()
}

/// In place, as a disk would.
fn flip_bit(path: &Path, at: usize) {
    let file = File::options().read(true).write(true).open(path).expect("a stored file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at as u64).expect("it is that long");
    file.write_all_at(&[byte[0] ^ 1], at as u64).expect("the test may write");
}

/// Takes these messages, in order and each at its first attempt.
async fn consume(mut consumer: Consumer, queue: &str, numbers: impl Iterator<Item = usize>) {
    let mut last_ack = None;
    for number in numbers {
        let next = tokio::time::timeout(DEADLINE, consumer.next()).await;
        let delivery =
            next.unwrap_or_else(|_| panic!("{queue}: no message {number}")).expect("open").expect("one");
        assert!(
            *delivery.body() == body(queue, number),
            "{queue}: {} came for {number}",
            delivery.sequence() - 1
        );
        assert_eq!(delivery.attempt(), 1, "{queue}: message {number}");
        last_ack = Some(delivery.ack());
    }
    last_ack.expect("there were messages").await.expect("it is acknowledged");
    consumer.close().await.expect("a clean end");
}

/// All bodies of a topic, read by offset as the gateway for Kafka does.
async fn fetch_all(client: &Client, topic: &str) -> Vec<Bytes> {
    let mut bodies = Vec::new();
    let mut offset = 0;
    while offset < MESSAGES as u64 {
        let page = client.log(topic).fetch(offset, 64 * 1024).await.expect("it is fetched");
        bodies.extend(page.messages.into_iter().map(|fetched| fetched.message.body));
        offset = page.next_offset;
    }
    bodies
}

fn resident_bytes(admin_port: u16) -> u64 {
    let mut stream = TcpStream::connect(("127.0.0.1", admin_port)).expect("the node listens");
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("it reads");
    let page = std::io::read_to_string(stream).expect("it answers");
    let value = page.lines().find_map(|line| line.strip_prefix("phalanx_payload_memory_bytes "));
    value.and_then(|value| value.parse().ok()).expect("the metric is there")
}

fn findings(report: &Value, node: u64) -> String {
    report["nodes"][node as usize - 1]["findings"].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_body_that_the_leader_cannot_read_costs_no_attempt_and_no_message_in_any_delivery_mode() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut rig = Rig::start(3).await;
    rig.create_topic("log").await;
    for queue in ["plain", "auto", "strict"] {
        rig.create(queue, queue == "strict").await;
    }
    let leader = rig.lead_from_disk("strict").await;
    for queue in ["plain", "auto", "strict", "log"] {
        // The same message on two nodes, and its neighbour on the third: no node has a good page.
        rig.damage_body(leader, queue, VICTIM).await;
        rig.damage_body(leader % 3 + 1, queue, VICTIM).await;
        rig.damage_body((leader + 1) % 3 + 1, queue, VICTIM + 1).await;
    }
    let client = &rig.client;
    let open = async |queue: &str| client.consumer(queue).open().await.expect("it opens");
    let auto = client.consumer("auto").auto_ack().open().await.expect("it opens");
    let ((), (), (), fetched) = tokio::join!(
        consume(open("plain").await, "plain", 0..MESSAGES),
        consume(auto, "auto", 0..MESSAGES),
        consume(open("strict").await, "strict", 0..2 * VICTIM),
        fetch_all(client, "log"),
    );
    assert!(fetched.into_iter().eq((0..MESSAGES).map(|number| body("log", number))));
    for queue in ["plain", "auto", "strict"] {
        assert_eq!(client.admin().queue_info(queue).await.expect("it is there").parked, 0, "{queue}");
    }
    let (status, report) = rig.scrub();
    assert_eq!(status, 0, "{report}");
    for node in 1..=3 {
        assert!(findings(&report, node).contains("log: damaged pages"), "{report}");
    }
    rig.assert_all_copies_are_good().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_flipped_bit_in_each_kind_of_file_is_repaired_on_leader_and_follower_without_a_restart() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut rig = Rig::start(3).await;
    rig.shell.run("queue create jobs --max-deliveries 1").ok();
    // Large rows that are no pages: one of the shard, one of the catalog.
    let large = |name: &str| format!("{:.<4000}", label(name, 0));
    rig.shell
        .run(&format!("schedule create jobs yearly --cron @yearly {}", large("schedule").replace(' ', "-")))
        .ok();
    // Otherwise the leader may plan the next firing later, and so replace the damaged row by a sound one.
    rig.shell.run("schedule pause jobs yearly").ok();
    rig.shell.run(&format!("record put kind key {}", large("record").replace(' ', "-"))).ok();
    rig.fill("jobs").await;
    let leader = rig.lead_from_disk("jobs").await;
    for node in [leader, leader % 3 + 1] {
        // The last version of the schedule is stored no later than this.
        rig.find_value(node, label("jobs", MESSAGES - 50).as_bytes()).await;
        for name in ["schedule", "record"] {
            let text = label(name, 0).replace(' ', "-");
            rig.find_value(node, text.as_bytes()).await;
            // Earlier versions of the row may still be there.
            for file in files_below(&rig.cluster.node(node).data_dir().join("checkpoint/sled/values")) {
                let contents = fs::read(&file).expect("a value file");
                memmem::find_iter(&contents, &text).for_each(|at| flip_bit(&file, at + 1_000));
            }
        }
        rig.damage_body(node, "jobs", VICTIM).await;
        for file in files_below(&rig.cluster.node(node).data_dir()) {
            let name = file.file_name().expect("a file").to_string_lossy().into_owned();
            match name.as_str() {
                "identity" | "inventory" | "conf" => flip_bit(&file, 10),
                "db" => flip_bit(&file, 100),
                // The first record of a segment's head.
                _ if name.ends_with(".seg") => flip_bit(&file, 60),
                _ => {}
            }
        }
    }
    // A refill closes the replica, and with it the part of the pass that was left.
    rig.scrub();
    let (status, report) = rig.scrub();
    assert_eq!(status, 0, "{report}");
    for node in [leader, leader % 3 + 1] {
        let log = fs::read_to_string(rig.cluster.node(node).log_path()).expect("its log");
        for told in [
            "identity",
            "inventory",
            "the log goes on without it",
            "jobs: damaged pages",
            "refilled from a peer",
        ] {
            assert!(log.contains(told), "node {node} has not told {told:?}: {log}");
        }
    }
    let consumer = rig.client.consumer("jobs").open().await.expect("it opens");
    consume(consumer, "jobs", 0..2 * VICTIM).await;
    rig.assert_all_copies_are_good().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_backup_that_meets_damage_has_it_repaired_and_a_lost_value_file_comes_back() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut rig = Rig::start(3).await;
    rig.create("jobs", false).await;
    let leader = rig.lead_from_disk("jobs").await;
    rig.damage_body(leader, "jobs", VICTIM).await;
    let backup = rig.client.admin().create_backup().await.expect("it begins");
    let backup: Vec<Bytes> = backup.try_collect().await.expect("it is complete");
    assert!(backup.iter().map(Bytes::len).sum::<usize>() > MESSAGES * BODY_BYTES);

    let follower = leader % 3 + 1;
    let (file, _) = rig.find_value(follower, label("jobs", VICTIM).as_bytes()).await;
    // A process appends only to files that it has made, so this one stays as it is left.
    rig.cluster.node(follower).stop(DEADLINE).await.expect("it stops");
    rig.cluster.node(follower).spawn().expect("it starts");
    rig.cluster.wait_ready(DEADLINE).await.expect("it comes back");
    fs::remove_file(file).expect("it was there");
    let (status, report) = rig.scrub();
    assert_eq!(status, 0, "{report}");
    assert!(findings(&report, follower).contains("jobs: damaged pages"), "{report}");
    rig.assert_all_copies_are_good().await;
}

/// A lone node that was killed with messages on three pages, too few for a page index. Returns where the
/// second page has its first body.
async fn killed_with_three_pages() -> (Rig, PathBuf, usize) {
    let mut rig = Rig::start(1).await;
    rig.client.admin().create_queue("jobs", QueueSettings::default()).await.expect("a new queue");
    rig.client.send("jobs", (0..21).map(|number| body("jobs", number))).await.expect("they are sent");
    let (file, at) = rig.find_value(1, label("jobs", 7).as_bytes()).await;
    // A backup returns only when that checkpoint is durable.
    let backup = rig.client.admin().create_backup().await.expect("it begins");
    backup.try_collect::<Vec<_>>().await.expect("it ends");
    rig.client.send("jobs", [body("jobs", 21)]).await.expect("it is sent");
    rig.cluster.node(1).kill().await.expect("it was running");
    (rig, file, at)
}

/// Nobody has read the messages, and the scrubber makes no passes.
async fn assert_only_the_second_page_is_lost(rig: &Rig) {
    let begin = Instant::now();
    while !rig.shell.run("check").out.contains("the first is 8 of jobs") {
        assert!(begin.elapsed() < DEADLINE, "{}", rig.shell.run("check").out);
        tokio::time::sleep(POLL_PAUSE).await;
    }
    consume(rig.client.consumer("jobs").open().await.expect("it opens"), "jobs", (0..7).chain(14..22)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_body_that_is_damaged_while_a_lone_node_is_down_costs_its_page_and_is_reported_after_a_move() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let (mut rig, file, at) = killed_with_three_pages().await;
    flip_bit(&file, at + BODY_BYTES / 2);
    rig.cluster.node(1).spawn().expect("it starts");
    rig.cluster.wait_ready(DEADLINE).await.expect("it opens what is left");
    assert_eq!(files_below(&rig.cluster.node(1).data_dir().join("damaged")).len(), 1);
    rig.shell.run("cluster add-shards --total 2").ok();
    rig.shell.run("cluster move-queue jobs 2").ok();
    assert_only_the_second_page_is_lost(&rig).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_forced_recovery_saves_all_but_a_page_that_is_overwritten() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let (mut old, file, at) = killed_with_three_pages().await;
    let values = File::options().write(true).open(file).expect("a stored file");
    values.write_all_at(&[0; 4096], at as u64).expect("the test may write");
    let dir = old.cluster.node(1).data_dir().display().to_string();
    old.shell.run(&format!("cluster recover --force --i-accept-data-loss --file {dir}/rest.phx {dir}")).ok();
    let new = Rig::start(1).await;
    new.shell.run(&format!("backup restore {dir}/rest.phx")).ok();
    assert_only_the_second_page_is_lost(&new).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_forced_recovery_names_a_damaged_replica_that_is_ahead_of_the_intact_one() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut old = Rig::start(3).await;
    for queue in ["jobs", "later"] {
        old.client.admin().create_queue(queue, QueueSettings::default()).await.expect("a new queue");
    }
    old.client.send("jobs", (0..7).map(|number| body("jobs", number))).await.expect("they are sent");
    old.find_value(2, label("jobs", 0).as_bytes()).await;
    old.cluster.node(2).stop(DEADLINE).await.expect("it stops");
    old.client.send("jobs", (7..22).map(|number| body("jobs", number))).await.expect("they are sent");
    let (file, at) = old.find_value(1, label("jobs", 7).as_bytes()).await;
    // That checkpoint is durable once the next one has begun.
    old.client.send("later", (0..7).map(|number| body("later", number))).await.expect("they are sent");
    old.find_value(1, label("later", 0).as_bytes()).await;
    old.cluster.node(1).stop(DEADLINE).await.expect("it stops");
    old.cluster.node(3).kill().await.expect("it was running");
    flip_bit(&file, at + BODY_BYTES / 2);

    let [first, second] = [1, 2].map(|node| old.cluster.node(node).data_dir().display().to_string());
    let recover = format!("cluster recover --force --i-accept-data-loss -o json --file {first}/both.phx");
    let (status, out) = old.shell.run(&format!("{recover} {first} {second}")).status_and_output();
    assert_eq!(status, 0, "{out}");
    let report: Value = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}"));
    assert!(report["shards"][0]["node"] == 2 && report["damaged_ahead"][0]["node"] == 1, "{report}");
    let (new, _) = recovered(&mut old).await;
    assert_only_the_second_page_is_lost(&new).await;
}

/// Large enough for a page of its own, whose body the checkpoint leaves in the log's segment.
fn large_body(number: usize) -> Bytes {
    format!("{:.<60000}", label("large", number)).into()
}

/// A lone node that was stopped with 60 large messages, and one in another queue.
async fn stopped_with_large_bodies() -> Rig {
    let mut rig = Rig::start(1).await;
    for queue in ["large", "other"] {
        rig.client.admin().create_queue(queue, QueueSettings::default()).await.expect("a new queue");
    }
    rig.client.send("other", [body("other", 0)]).await.expect("it is sent");
    for number in 0..60 {
        rig.client.send("large", [large_body(number)]).await.expect("it is sent");
    }
    // A backup returns only when its checkpoints are durable.
    let backup = rig.client.admin().create_backup().await.expect("it begins");
    backup.try_collect::<Vec<_>>().await.expect("it ends");
    rig.cluster.node(1).stop(DEADLINE).await.expect("it stops");
    rig
}

/// Flips a bit of a large body in the log and in the checkpoint, whether they share the file or not.
fn damage_large_body(rig: &mut Rig, number: usize) {
    let mut is_in_log = false;
    for file in files_below(&rig.cluster.node(1).data_dir()) {
        let contents = fs::read(&file).expect("a stored file");
        let is_segment = file.extension().is_some_and(|extension| extension == "seg");
        is_in_log |= is_segment && memmem::find(&contents, label("large", number).as_bytes()).is_some();
        memmem::find_iter(&contents, &large_body(number)).for_each(|at| flip_bit(&file, at + 1_000));
    }
    assert!(is_in_log);
}

async fn assert_has_all_but(rig: &Rig, lost: Option<usize>) {
    consume(rig.client.consumer("other").open().await.expect("it opens"), "other", 0..1).await;
    let mut consumer = rig.client.consumer("large").open().await.expect("it opens");
    for number in (0..60).filter(|number| Some(*number) != lost) {
        let next = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("in time");
        let delivery = next.expect("open").expect("one");
        assert!(*delivery.body() == large_body(number), "{} came for {number}", delivery.sequence() - 1);
        delivery.ack().await.expect("it is acknowledged");
    }
}

/// Recovers the stopped node, and restores the backup on a new one. Also returns the report.
async fn recovered(old: &mut Rig) -> (Rig, Value) {
    let dir = old.cluster.node(1).data_dir().display().to_string();
    let recover = format!("cluster recover --force --i-accept-data-loss -o json --file {dir}/rest.phx {dir}");
    let (status, out) = old.shell.run(&recover).status_and_output();
    assert_eq!(status, 0, "{out}");
    let new = Rig::start(1).await;
    new.shell.run(&format!("backup restore {dir}/rest.phx")).ok();
    (new, serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_a_damaged_entry_that_the_checkpoint_covers_costs_a_lone_node_only_its_message() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut rig = stopped_with_large_bodies().await;
    damage_large_body(&mut rig, 30);
    for _ in 0..2 {
        rig.cluster.node(1).spawn().expect("it starts");
        rig.cluster.wait_ready(DEADLINE).await.expect("it opens what is left");
        rig.cluster.node(1).kill().await.expect("it was running");
    }
    rig.cluster.node(1).spawn().expect("it starts");
    rig.cluster.wait_ready(DEADLINE).await.expect("it opens what is left");
    assert_has_all_but(&rig, Some(30)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_forced_recovery_saves_all_but_the_message_of_a_damaged_entry_that_the_checkpoint_covers() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut old = stopped_with_large_bodies().await;
    damage_large_body(&mut old, 30);
    let (new, report) = recovered(&mut old).await;
    assert_eq!(format!("{} {} {}", report["lost"], report["damaged_logs"], report["salvaged"]), "[] [] [1]");
    assert_has_all_but(&new, Some(30)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_forced_recovery_saves_the_checkpoints_of_an_unreadable_log_and_says_what_may_be_missing() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut old = stopped_with_large_bodies().await;
    for file in files_below(&old.cluster.node(1).data_dir().join("wal")) {
        if file.extension().is_some_and(|extension| extension == "seg") {
            (20..22).for_each(|at| flip_bit(&file, at));
        }
    }
    old.cluster.node(1).spawn().expect("it starts");
    old.cluster.node(1).wait_ready(DEADLINE).await.expect_err("it may have lost confirmed messages");
    let log = fs::read_to_string(old.cluster.node(1).log_path()).expect("its log");
    assert!(log.contains("`phalanx cluster recover` saves the rest"), "{log}");
    let (new, report) = recovered(&mut old).await;
    let shard = &report["damaged_logs"][1];
    assert!(shard["group"] == 1 && shard["first_missing"].as_u64() > Some(60), "{report}");
    assert!(shard["last_missing"].is_null(), "{report}");
    assert_has_all_but(&new, None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn j7_with_no_good_copy_the_damaged_message_is_named_and_the_rest_is_served_also_after_a_restart() {
    let _beside_others = crate::MACHINE_LOCK.read().await;
    let mut rig = Rig::start(1).await;
    rig.create_topic("log").await;
    rig.create("auto", false).await;
    rig.create("strict", true).await;
    // It pushes the others out of memory, which goes queue by queue.
    rig.create("filler", false).await;
    rig.fill("filler").await;
    rig.find_value(1, label("filler", MESSAGES - 50).as_bytes()).await;
    let begin = Instant::now();
    while resident_bytes(rig.cluster.node(1).ports().admin) > 1024 * 1024 {
        assert!(begin.elapsed() < DEADLINE, "the bodies stay in memory");
        tokio::time::sleep(POLL_PAUSE).await;
    }
    for queue in ["log", "auto", "strict"] {
        rig.damage_body(1, queue, VICTIM).await;
    }
    let others = |end| (0..end).filter(|number| *number != VICTIM);
    let strict = rig.client.consumer("strict").open().await.expect("it opens");
    consume(strict, "strict", others(2 * VICTIM)).await;
    let auto = rig.client.consumer("auto").auto_ack().open().await.expect("it opens");
    consume(auto, "auto", others(MESSAGES)).await;

    for _ in 0..2 {
        let (status, report) = rig.scrub();
        let named = report["nodes"][0]["unreadable"].as_array().expect("a list").iter();
        let named: Vec<String> =
            named.map(|one| format!("{} {} {}", one["queue"], one["sequence"], one["lost"])).collect();
        assert_eq!(named, ["\"log\" 101 true", "\"auto\" 101 true", "\"strict\" 101 true"], "{report}");
        let check = rig.shell.run("check");
        assert!(status == 1 && check.status == 2 && check.out.contains("no good copy"), "{}", check.out);
        let parked = rig
            .client
            .admin()
            .peek("strict", Peek { parked: true, ..Peek::default() })
            .await
            .expect("a page");
        let [parked] = &parked.messages[..] else { panic!("{parked:?}") };
        assert_eq!((parked.sequence, parked.attempts, parked.parked), (101, 0, Some(ParkedReason::Damaged)));
        assert!(
            fetch_all(&rig.client, "log")
                .await
                .into_iter()
                .eq(others(MESSAGES).map(|number| body("log", number)))
        );
        rig.cluster.node(1).kill().await.expect("it was running");
        rig.cluster.node(1).spawn().expect("it starts");
        rig.cluster.wait_ready(DEADLINE).await.expect("it opens what is left");
    }
    let remains = files_below(&rig.cluster.node(1).data_dir().join("damaged"));
    let label = label("log", VICTIM);
    let has_it = |file| memmem::find(&fs::read(file).expect("a file"), label.as_bytes()).is_some();
    assert!(remains.len() == 3 && remains.iter().any(has_it), "{remains:?}");
    for queue in ["auto", "strict"] {
        rig.shell.run(&format!("queue delete-messages {queue} 101")).ok();
    }
    rig.shell.run("topic trim log --before 101 --yes").ok();
    let begin = Instant::now();
    while rig.scrub().0 != 0 {
        assert!(begin.elapsed() < DEADLINE, "{}", rig.scrub().1);
    }
    rig.shell.run("check").ok();
}
