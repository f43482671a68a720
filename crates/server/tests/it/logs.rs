//! Topics as logs of records, through the public API.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, TryStreamExt as _};
use phalanx_client::{
    AppendBatch, AppendMessage, Appended, Client, Error, IfLatest, LogBounds, Message, ProducerSequence,
    QueueSettings, SubscriptionSettings, TopicLog, TopicSettings, limits,
};
use phalanx_proto::v1;
use phalanx_proto::v1::logs_client::LogsClient;
use phalanx_server::auth::authorize::{Action, Authorizer, Denied, Principal, Target};
use phalanx_state_machine::machine::Machine;

use crate::support::{SOON, TestCluster, eventually};
use crate::topics::{client, drain};

const TOPIC: &str = "events";
/// Shards of a test's cluster.
const SHARDS: u64 = 3;
/// Longer than any test takes to publish what is waited for.
const LONG_WAIT: Duration = Duration::from_secs(20);

fn kept() -> TopicSettings {
    TopicSettings { retain: Some(Duration::from_secs(3600)), ..TopicSettings::default() }
}

async fn create(client: &Client, settings: TopicSettings) -> TopicLog {
    client.admin().create_topic(TOPIC, settings).await.unwrap();
    client.log(TOPIC)
}

fn batch(body: impl Into<Bytes>, records: u32, time_ms: u64) -> AppendBatch {
    AppendBatch::new([AppendMessage::new(Message::new(body), records, Some(time_ms))])
}

fn by(epoch: u32, first: u32, mut batch: AppendBatch) -> AppendBatch {
    batch.producer = Some(ProducerSequence::new(7, epoch, first));
    batch
}

fn offsets(bounds: LogBounds) -> Range<u64> {
    bounds.first_offset..bounds.end_offset
}

async fn append(log: &TopicLog, batch: AppendBatch) -> Result<Appended, Error> {
    log.append(vec![batch]).await?.remove(0)
}

/// Offset, records and body of all messages.
async fn read_all(log: &TopicLog) -> Vec<(u64, u32, Bytes)> {
    let (mut all, mut offset) = (Vec::new(), 0);
    loop {
        let page = log.fetch(offset, 0).await.unwrap();
        all.extend(page.messages.into_iter().map(|one| (one.offset, one.records, one.message.body)));
        offset = page.next_offset;
        if offset >= page.bounds.end_offset {
            return all;
        }
    }
}

/// A node whose topic has four messages, which hold 1, 10, 5 and 1 records. The second has the time 500 ms,
/// and the third the highest possible time.
async fn with_seventeen_records() -> (TestCluster, Client, TopicLog) {
    let cluster = TestCluster::started(1).await;
    let client = client_of_one(&cluster).await;
    let log = create(&client, kept()).await;
    client.send(TOPIC, ["before"]).await.unwrap();
    let results = log.append(vec![batch("ten", 10, 500), batch("five", 5, u64::MAX)]).await.unwrap();
    assert_eq!(results.into_iter().map(|one| one.unwrap().first_offset).collect::<Vec<_>>(), [1, 11]);
    client.send(TOPIC, ["after"]).await.unwrap();
    (cluster, client, log)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_count_records_and_a_fetch_begins_with_the_message_that_holds_its_offset() {
    let (mut cluster, _client, log) = with_seventeen_records().await;
    let all = [(0, 1, "before"), (1, 10, "ten"), (11, 5, "five"), (16, 1, "after")];
    assert_eq!(read_all(&log).await, all.map(|(offset, records, body)| (offset, records, body.into())));
    let page = log.fetch(4, 1).await.unwrap();
    assert_eq!((page.messages.len(), page.messages[0].offset, page.next_offset), (1, 1, 11));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_are_found_by_time_until_they_are_trimmed() {
    let (mut cluster, _client, log) = with_seventeen_records().await;
    assert_eq!(log.find_highest_time().await.unwrap().unwrap().offset, 11);
    assert_eq!(log.find_time(500).await.unwrap().unwrap().offset, 0, "it was published later than that");
    log.trim(4).await.unwrap();
    assert_eq!(log.find_time(500).await.unwrap().unwrap().offset, 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trim_only_moves_the_first_offset_forward_and_within_the_log() {
    let (mut cluster, client, log) = with_seventeen_records().await;
    let trimmed = log.trim(4).await.unwrap();
    assert_eq!(offsets(trimmed), 4..17);
    assert_eq!(
        (log.trim(4).await, log.trim(2).await, log.bounds().await),
        (Ok(trimmed), Ok(trimmed), Ok(trimmed))
    );
    assert_eq!(client.admin().topic_info(TOPIC).await.unwrap().stored, 3);
    assert!(matches!(log.trim(18).await, Err(Error::Invalid { .. })));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_beyond_the_end_returns_the_bounds_and_no_messages() {
    let (mut cluster, _client, log) = with_seventeen_records().await;
    let trimmed = log.trim(4).await.unwrap();
    let beyond = log.fetch_or_wait(99, 0, LONG_WAIT).await.unwrap();
    assert_eq!((beyond.messages.len(), beyond.bounds), (0, trimmed));
    cluster.stop_all().await;
}

async fn client_of_one(cluster: &TestCluster) -> Client {
    Client::connect([cluster.client_address(1)]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_batch_of_a_call_has_its_own_result() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of_one(&cluster).await;
    let log = create(&client, TopicSettings { body_bytes_max: Some(10), ..kept() }).await;
    let malformed = AppendBatch::new([Message::new("x").header("", "no name")]);
    let batches = vec![
        by(1, 0, batch("first", 2, 0)),
        by(1, 2, malformed),
        by(1, 2, batch("more than ten bytes", 2, 0)),
        by(1, 4, batch("early", 1, 0)),
        by(0, 2, batch("old", 1, 0)),
        by(1, 2, batch("second", 1, 0)),
    ];
    let results = log.append(batches).await.unwrap();
    let names: Vec<_> = results.iter().map(|one| one.as_ref().map_or_else(Error::name, |_| "ok")).collect();
    assert_eq!(names, ["ok", "invalid", "invalid", "sequence_gap", "PRODUCER_FENCED", "ok"]);
    assert!(results[4].as_ref().is_err_and(Error::is_producer_fenced));

    client.admin().create_subscription(TOPIC, "native", SubscriptionSettings::default()).await.unwrap();
    let mut packed = by(1, 3, batch("a,b", 2, 0));
    packed.if_no_subscriptions = true;
    assert!(append(&log, packed).await.unwrap_err().has_subscriptions());
    let opened = by(1, 3, AppendBatch::new([Message::new("a"), Message::new("b")]));
    assert_eq!(append(&log, opened).await.unwrap().first_offset, 3);
    assert_eq!(drain(&client, "events/native", 2).await, ["a", "b"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_beyond_their_limits_or_for_no_topic_are_refused() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of_one(&cluster).await;
    let log = create(&client, kept()).await;
    let of_size = |count| AppendBatch::new(vec![Message::default(); count]);
    assert_eq!(append(&log, of_size(limits::APPEND_MESSAGES_MAX)).await.unwrap().first_offset, 0);
    for batches in [
        Vec::new(),
        vec![of_size(1); limits::APPEND_BATCHES_MAX + 1],
        vec![of_size(limits::APPEND_MESSAGES_MAX), of_size(1)],
    ] {
        assert!(matches!(log.append(batches).await, Err(Error::Invalid { .. })));
    }
    assert_eq!(read_all(&log).await.len(), limits::APPEND_MESSAGES_MAX);
    assert!(matches!(log.latest(vec!["key".into()]).await, Err(Error::Invalid { .. })));

    client.admin().create_queue("queue", QueueSettings::default()).await.unwrap();
    for log in [client.log("queue"), client.log("nothing")] {
        let errors = [
            append(&log, of_size(1)).await.err(),
            log.fetch(0, 0).await.err(),
            log.wait(0, LONG_WAIT).await.err(),
            log.bounds().await.err(),
            log.trim(0).await.err(),
        ];
        assert!(errors.iter().all(|error| matches!(error, Some(Error::QueueNotFound { .. }))), "{errors:?}");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_writers_who_have_read_the_same_newest_message_one_wins() {
    let mut cluster = TestCluster::started(1).await;
    let log =
        create(&client_of_one(&cluster).await, TopicSettings { compact: true, ..TopicSettings::default() })
            .await;
    let put = |body: &'static str, offset| {
        let mut batch = AppendBatch::new([Message::new(body).group("key")]);
        batch.if_latest.push(IfLatest::new("key", offset));
        batch
    };
    for offset in [None, Some(0)] {
        let results = futures::future::join_all((0..4).map(|_| append(&log, put("value", offset)))).await;
        let lost = results.iter().filter(|one| matches!(one, Err(Error::VersionMismatch { .. })));
        assert_eq!((results.iter().flatten().count(), lost.count()), (1, 3));
    }
    // More than one answer has room for.
    for number in 0..40_u8 {
        let large = Message::new(vec![number; 100_000]).group(vec![number]);
        append(&log, AppendBatch::new([large])).await.unwrap();
    }
    let keys = (0..2_000_u32).map(|number| vec![number as u8; 1 + number as usize / 256].into());
    let latest = log.latest(keys.chain(["key".into()]).collect()).await.unwrap();
    let found =
        latest.iter().enumerate().filter_map(|(position, one)| Some((position, one.as_ref()?.offset)));
    assert_eq!(found.collect::<Vec<_>>(), (0..40).zip(2..).chain([(2_000, 1)]).collect::<Vec<_>>());

    append(&log, put("", Some(1))).await.unwrap();
    assert_eq!(log.latest(vec!["key".into()]).await, Ok(vec![None]));
    assert_eq!(log.bounds().await.map(offsets), Ok(0..43));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_readers_hold_up_no_fetch_and_wake_on_a_publish_or_the_end_of_the_topic() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of_one(&cluster).await;
    let log = create(&client, kept()).await;
    assert_eq!(log.wait(0, Duration::from_millis(20)).await, Ok(LogBounds::default()));
    let readers = futures::future::try_join_all((0..1_000).map(|_| log.fetch_or_wait(0, 0, LONG_WAIT)));
    let writer = async {
        assert_eq!(log.fetch(0, 0).await.unwrap().messages, []);
        client.send(TOPIC, ["news"]).await.unwrap();
    };
    let (pages, ()) = tokio::join!(readers, writer);
    assert!(pages.unwrap().iter().all(|page| page.messages.len() == 1));

    let admin = client.admin();
    let (ended, deleted) = tokio::join!(log.wait(1, LONG_WAIT), admin.delete_topic(TOPIC));
    deleted.unwrap();
    assert!(matches!(ended, Err(Error::QueueNotFound { .. } | Error::QueueGone { .. })), "{ended:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_gets_each_batch_once_while_the_topic_moves_and_its_leader_crashes() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let (log, admin) = (create(&client, kept()).await, client.admin());
    let stop = tokio_util::sync::CancellationToken::new();
    let faults = async {
        for _ in 0..2 {
            let shard = admin.topic_info(TOPIC).await.unwrap().topic.shard;
            admin.move_queue(TOPIC, shard % SHARDS + 1).await.unwrap();
            let leader = admin.topic_info(TOPIC).await.unwrap().leader_node;
            cluster.crash(leader).await;
            cluster.start_some(&[leader]).await;
        }
        stop.cancel();
    };
    let writer = async {
        for first in (0..).step_by(3) {
            let is_last = stop.is_cancelled();
            let body = if is_last { "last".to_owned() } else { first.to_string() };
            assert_eq!(
                append(&log, by(0, first, batch(body, 3, 0))).await.unwrap().first_offset,
                u64::from(first)
            );
            if is_last {
                return;
            }
        }
    };
    let reader = async {
        let mut offset = 0;
        loop {
            let page = log.fetch_or_wait(offset, 0, SOON).await.unwrap();
            assert!(page.bounds.end_offset >= offset, "the log never seems to end before what was read");
            for one in page.messages {
                assert_eq!(one.offset, offset);
                if one.message.body == "last" {
                    return;
                }
                assert_eq!(one.message.body, offset.to_string());
                offset += 3;
            }
        }
    };
    tokio::join!(faults.boxed_local(), writer, reader);
    for node in 1..=3 {
        let request = v1::FetchRequest { topic: TOPIC.into(), offset: 4, max_bytes: 1, ..Default::default() };
        let fetch = async || LogsClient::new(cluster.channel(node)).fetch(request.clone()).await.ok();
        assert_eq!(eventually("every node answers", fetch).await.into_inner().messages[0].offset, 3);
    }
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_and_producers_come_back_from_disk_and_from_a_backup() {
    const MEMORY_BYTES: u64 = 1024 * 1024;
    let mut cluster = TestCluster::new(1);
    cluster.config_mut(1).limits.payload_memory_bytes = MEMORY_BYTES;
    cluster.start_all().await;
    let log = create(&client_of_one(&cluster).await, kept()).await;
    let numbered = |number: u32| by(3, number * 10, batch(vec![number as u8; 64 * 1024], 10, number.into()));
    for number in 0..64 {
        append(&log, numbered(number)).await.unwrap();
    }
    log.trim(15).await.unwrap();
    let written = read_all(&log).await;
    assert_eq!(written.len(), 63);
    let resident = || {
        cluster
            .node(1)
            .state()
            .replicas()
            .iter()
            .map(|one| one.group.read(Machine::resident_bytes))
            .sum::<u64>()
    };
    eventually("most bodies are only on disk", async || (resident() <= MEMORY_BYTES).then_some(())).await;
    cluster.crash(1).await;
    cluster.start_all().await;

    // A backup of this size comes in requests of 1 MiB.
    let mut other = TestCluster::new(1);
    let config = other.config_mut(1);
    config.limits.request_bytes = 2 << 20;
    (config.wal.segment_bytes, config.wal.budget_bytes) = (8 << 20, 40 << 20);
    other.start_all().await;
    let (old, new) = (client_of_one(&cluster).await, client_of_one(&other).await);
    let backup: Vec<_> = old.admin().create_backup().await.unwrap().try_collect().await.unwrap();
    new.admin().restore_backup(futures::stream::iter(backup.into_iter().map(Ok))).await.unwrap();
    for log in [old.log(TOPIC), new.log(TOPIC)] {
        // A restore skips offsets, which hold nothing.
        let bounds = log.bounds().await.unwrap();
        assert_eq!(bounds.first_offset..bounds.hidden_from.unwrap_or(bounds.end_offset), 15..640);
        assert!(read_all(&log).await == written);
        assert_eq!(log.find_time(30).await.unwrap().unwrap().offset, 300);
        let again = append(&log, numbered(63)).await.unwrap();
        assert_eq!((again.first_offset, again.first_sequence, again.repeated), (630, 64, true));
        assert!(matches!(append(&log, numbered(5)).await, Err(Error::Duplicate { .. })));
        assert_eq!(append(&log, numbered(64)).await.unwrap().first_offset, bounds.end_offset);
    }
    cluster.stop_all().await;
    other.stop_all().await;
}

/// Allows everything except reading messages where they are.
struct NoBrowsing;

impl Authorizer for NoBrowsing {
    fn authorize(&self, _: &Principal, action: Action, _: &Target<'_>) -> Result<(), Denied> {
        if action == Action::Browse { Err(Denied { action }) } else { Ok(()) }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_may_not_browse_sees_offsets_but_no_messages() {
    let mut cluster = TestCluster::new(1).authorized_by(NoBrowsing);
    cluster.start_all().await;
    let log = create(&client_of_one(&cluster).await, TopicSettings { compact: true, ..kept() }).await;
    append(&log, AppendBatch::new([Message::new("secret").group("key")])).await.unwrap();
    assert_eq!(log.wait(0, LONG_WAIT).await, log.bounds().await);
    assert!(matches!(log.fetch(0, 0).await, Err(Error::Denied { .. })));
    assert!(matches!(log.latest(vec!["key".into()]).await, Err(Error::Denied { .. })));
    cluster.stop_all().await;
}
