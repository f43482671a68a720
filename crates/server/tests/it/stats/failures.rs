//! Statistics when leaders do not respond, and when nodes are too old to provide them.

use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_client::{
    Client, Error, QueueCondition, QueueFilter, QueueOrder, QueueSettings, QueueStats, QueueStatsQuery,
    QueueStatsReader, Schedule, SubscriptionSettings, TopicSettings,
};
use phalanx_proto::channel::{Channel, tcp};
use phalanx_raft::{ConnectionPurpose, Dialer};
use tonic::body::Body;
use tonic::transport::Endpoint;
use tower::ServiceExt as _;

use super::{client_of, create_with_messages, names, query, whole_page};
use crate::support::{TestCluster, eventually};

/// A fault that is injected into the calls for statistics. All other calls work.
#[derive(Clone, Copy, Default)]
enum StatsFault {
    #[default]
    None,
    /// They are never answered.
    Silent,
    /// They reach the node under a name that it does not know.
    Unknown,
}

type SharedFault = Arc<Mutex<StatsFault>>;

fn with_fault(channel: Channel, fault: SharedFault) -> Channel {
    Channel::over(tower::service_fn(move |mut request: http::Request<Body>| {
        let (channel, uri) = (channel.clone(), request.uri().to_string());
        let fault = if uri.contains("Stats/") { *fault.lock() } else { StatsFault::None };
        async move {
            match fault {
                StatsFault::None => {}
                StatsFault::Silent => std::future::pending().await,
                StatsFault::Unknown => *request.uri_mut() = uri.replace("Stats/", "Later/").parse().unwrap(),
            }
            channel.oneshot(request).await
        }
    }))
}

/// Gives the calls to one address a fault.
struct FaultyDialer {
    dialer: Arc<dyn Dialer>,
    address: String,
    fault: SharedFault,
}

impl Dialer for FaultyDialer {
    fn channel(&self, address: &str, purpose: ConnectionPurpose) -> Channel {
        let channel = self.dialer.channel(address, purpose);
        if address == self.address { with_fault(channel, Arc::clone(&self.fault)) } else { channel }
    }
}

/// Three nodes, of which node N has one shard with the queue `qN` and its N messages. The fault is that of
/// node 3, as the others see it. The client calls node 1.
async fn with_faulty_node() -> (TestCluster, SharedFault, Client) {
    let (mut cluster, fault) = (TestCluster::new(3), SharedFault::default());
    (1..=3).for_each(|node| cluster.config_mut(node).cluster.replicas = 1);
    let (address, shared) = (cluster.config(3).peer.listen.clone(), Arc::clone(&fault));
    cluster.wrap_dialers(move |dialer| {
        Arc::new(FaultyDialer { dialer, address: address.clone(), fault: Arc::clone(&shared) })
    });
    cluster.start_all().await;
    let client = client_of(&cluster, 1).await;
    for node in 1..=3 {
        let (name, shard) = (format!("q{node}"), shard_of(&cluster, node));
        create_with_messages(&client, &name, QueueSettings::default(), node as usize).await;
        client.admin().move_queue(&name, shard).await.unwrap();
    }
    (cluster, fault, client)
}

/// The only shard of a node.
fn shard_of(cluster: &TestCluster, node: u64) -> u64 {
    (1..=3).find(|shard| cluster.node(node).state().replica(*shard).is_some()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_without_an_answer_is_named_and_the_others_are_returned() {
    let (mut cluster, fault, client) = with_faulty_node().await;
    let (admin, missing) = (client.admin(), [shard_of(&cluster, 3)]);
    let assert_only_it_is_missing = async || {
        let ask = async || admin.queue_stats(&QueueStatsQuery::default()).await.unwrap();
        let page =
            eventually("node 2 answers", async || Some(ask().await).filter(|page| page.matching > 1)).await;
        assert_eq!((names(&page), page.totals.waiting), (vec!["q1", "q2"], 3));
        assert_eq!(page.missing_shards, missing);
        assert!(admin.cluster_history().await.unwrap().missing_shards.contains(&missing[0]));
    };
    *fault.lock() = StatsFault::Silent;
    assert_only_it_is_missing().await;
    *fault.lock() = StatsFault::None;
    assert_eq!(whole_page(&admin, &QueueStatsQuery::default()).await.totals.waiting, 6);
    cluster.crash(3).await;
    assert_only_it_is_missing().await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_an_older_node_leads_a_shard_the_reader_estimates_all_of_them() {
    let (mut cluster, fault, client) = with_faulty_node().await;
    let (admin, reader, all) = (client.admin(), QueueStatsReader::default(), QueueStatsQuery::default());
    *fault.lock() = StatsFault::Unknown;
    assert!(admin.queue_stats(&all).await.unwrap_err().is_unsupported());
    assert!(admin.cluster_history().await.unwrap_err().is_unsupported());
    assert!(admin.queue_history("q3").await.unwrap_err().is_unsupported());
    assert!(admin.queue_history("q2").await.is_ok());
    let page = reader.read(&admin, &all).await.unwrap();
    assert_eq!((names(&page), page.totals.waiting, page.is_estimate), (vec!["q1", "q2", "q3"], 6, true));
    assert_eq!(reader.read_one(&admin, "q3").await.unwrap().waiting, 3);

    *fault.lock() = StatsFault::None;
    assert!(!reader.read(&admin, &all).await.unwrap().is_estimate);
    cluster.stop_all().await;
}

/// What an estimate must have exactly.
fn counts(queue: &QueueStats) -> impl PartialEq + std::fmt::Debug + use<> {
    let name = (queue.name.clone(), queue.uid, queue.shard, queue.is_subscription);
    let dead_letters = (queue.dead_letter.clone(), queue.is_dead_letter_target);
    (name, queue.waiting, queue.bytes, queue.fullness, queue.sent_total, dead_letters, queue.condition)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_estimate_has_the_rows_that_new_nodes_answer() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    let (admin, reader) = (client.admin(), QueueStatsReader::default());
    create_with_messages(&client, "failed", QueueSettings::default(), 1).await;
    create_with_messages(&client, "small", QueueSettings { length_max: Some(5), ..Default::default() }, 4)
        .await;
    admin.create_topic("events", TopicSettings { length_max: Some(10), ..Default::default() }).await.unwrap();
    let settings = SubscriptionSettings { dead_letter: Some("failed".into()), ..Default::default() };
    admin.create_subscription("events", "billing", settings).await.unwrap();
    client.send("events", ["one", "two"]).await.unwrap();
    let yearly = Schedule { name: "yearly".into(), cron: "@yearly".into(), ..Default::default() };
    admin.put_schedule("small", yearly).await.unwrap();
    cluster.clock(1).sleep_ms(10_000);

    let too_old = |endpoint: Endpoint| with_fault(tcp(&endpoint), Arc::new(Mutex::new(StatsFault::Unknown)));
    let old = Client::builder().addresses([cluster.client_address(1)]).connector(too_old).connect().await;
    let old = old.unwrap().admin();
    assert!(old.list_namespaces().await.unwrap_err().is_unsupported());
    for query in [
        query(|all| all.order = QueueOrder::Condition),
        query(|all| (all.order, all.offset, all.limit) = (QueueOrder::Fullness, 1, 1)),
        query(|all| all.name = "AIL".into()),
        query(|all| all.filter = QueueFilter::DeadLetters),
        query(|all| all.filter = QueueFilter::NoConsumer),
        query(|all| all.filter = QueueFilter::Scheduled),
    ] {
        let (exact, estimate) = (whole_page(&admin, &query).await, reader.read(&old, &query).await.unwrap());
        assert!(estimate.is_estimate && !exact.queues.is_empty(), "{query:?}");
        let rows = |queues: &[QueueStats]| queues.iter().map(counts).collect::<Vec<_>>();
        assert_eq!(rows(&estimate.queues), rows(&exact.queues), "{query:?}");
        assert_eq!(
            (estimate.matching, estimate.totals.in_trouble),
            (exact.matching, exact.totals.in_trouble)
        );
    }
    assert_eq!(reader.read_one(&old, "failed").await.unwrap().condition, QueueCondition::DeadLetters);
    for name in ["events", "nothing"] {
        assert!(matches!(reader.read_one(&old, name).await, Err(Error::QueueNotFound { .. })), "{name}");
    }
    cluster.stop_all().await;
}
