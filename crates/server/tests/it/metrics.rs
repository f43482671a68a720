//! `/metrics`: what nodes report to a monitoring system.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use phalanx_proto::v1;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_server::status::Reason;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::message_calls::{
    Consumer, assert_reason, attach, create, message, receive_request, send_request, settle_item,
    settle_request, tokens,
};
use crate::standby;
use crate::support::{TestCluster, eventually, http_get};

async fn page(cluster: &TestCluster, id: u64) -> String {
    let (code, page) = http_get(&cluster.node(id).addresses().admin, "/metrics").await;
    assert_eq!(code, 200, "{page}");
    page
}

/// Adds up each sample, with its labels, over all nodes.
async fn sums(cluster: &TestCluster, nodes: u64) -> BTreeMap<String, f64> {
    let mut sums = BTreeMap::new();
    for id in 1..=nodes {
        for line in page(cluster, id).await.lines().filter(|line| !line.starts_with('#')) {
            let (sample, value) = line.rsplit_once(' ').expect("a sample and its value");
            *sums.entry(sample.to_owned()).or_default() += value.parse::<f64>().expect("a number");
        }
    }
    sums
}

#[track_caller]
fn assert_sums(sums: &BTreeMap<String, f64>, expected: &[(&str, f64)]) {
    let found: Vec<_> = expected.iter().map(|(sample, _)| (*sample, sums[*sample])).collect();
    assert_eq!(found, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sums_over_all_nodes_are_the_clusters() {
    let mut cluster = TestCluster::new(3);
    (1..=3).for_each(|id| cluster.config_mut(id).metrics.queues_max = 10);
    cluster.start_all().await;
    create(&cluster, 1, "orders", v1::QueueSettings::default()).await;
    let mut client = MessagesClient::new(cluster.channel(1));
    client.send(send_request("orders", &["a", "b", "c", "d"])).await.unwrap();
    let receive = receive_request("orders", 7, 3, Duration::ZERO);
    let held = tokens(&client.receive(receive).await.unwrap().into_inner().deliveries);
    let ack = settle_item(v1::SettleAction::Ack, &held[..1]);
    let back = settle_item(v1::SettleAction::Nack, &held[1..2]);
    let later = v1::SettleItem { delay_ms: 3_600_000, ..settle_item(v1::SettleAction::Nack, &held[2..]) };
    for item in [ack, back, later] {
        client.settle(settle_request("orders", 7, item)).await.unwrap();
    }
    let mut consumer = Consumer::attach_soon(&cluster, 2, attach("orders", 8, 1, 1)).await;
    consumer.take(1).await;
    assert_reason(client.send(send_request("nowhere", &["e"])).await, Reason::QueueNotFound);

    let sums = sums(&cluster, 3).await;
    assert_sums(
        &sums,
        &[
            ("phalanx_queues", 1.0),
            ("phalanx_messages_ready", 1.0),
            ("phalanx_messages_delayed", 1.0),
            ("phalanx_messages_unacked", 1.0),
            (r#"phalanx_queue_unacked{namespace="default",queue="orders"}"#, 1.0),
            (r#"phalanx_queue_delivered_total{namespace="default",queue="orders"}"#, 4.0),
            ("phalanx_messages_received_total", 4.0),
            ("phalanx_messages_confirmed_total", 4.0),
            ("phalanx_messages_delivered_total", 4.0),
            ("phalanx_messages_redelivered_total", 1.0),
            ("phalanx_messages_acknowledged_total", 1.0),
            ("phalanx_streams", 1.0),
            (r#"phalanx_call_errors_total{reason="QUEUE_NOT_FOUND"}"#, 1.0),
            (r#"phalanx_group_leads{group="0"}"#, 1.0),
            (r#"phalanx_group_leads{group="3"}"#, 1.0),
            (r#"phalanx_group_diverged{group="3"}"#, 0.0),
        ],
    );
    assert!(sums["phalanx_commit_seconds_count"] > 0.0 && sums["phalanx_log_write_seconds_sum"] > 0.0);
    assert!(sums["phalanx_connections"] >= 2.0, "the client's and the consumer's");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_beyond_the_limit_are_in_the_sums_only() {
    let mut cluster = TestCluster::new(1);
    cluster.config_mut(1).metrics.queues_max = 2;
    cluster.start_all().await;
    for name in ["a", "b", "c", "d"] {
        create(&cluster, 1, name, v1::QueueSettings::default()).await;
        let request = v1::SendRequest { messages: vec![message("x")], ..send_request(name, &[]) };
        MessagesClient::new(cluster.channel(1)).send(request).await.unwrap();
    }
    let sums = sums(&cluster, 1).await;
    assert_sums(&sums, &[("phalanx_queues", 4.0), ("phalanx_messages_ready", 4.0)]);
    assert_eq!(sums.keys().filter(|sample| sample.starts_with("phalanx_queue_ready{")).count(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_is_described_and_every_description_is_of_one() {
    // A metric without samples is left out, so the nodes need peers.
    let mut cluster = TestCluster::new(3);
    (1..=3).for_each(|id| cluster.config_mut(id).metrics.queues_max = 1);
    cluster.start_all().await;
    let mut region = TestCluster::new(1);
    let following = standby::follow(&cluster, &mut region);
    eventually("a standby follows", async || standby::lag_metric(&cluster).await).await;
    following.abort();
    create(&cluster, 1, "orders", v1::QueueSettings::default()).await;
    let mut client = MessagesClient::new(cluster.channel(1));
    client.send(send_request("orders", &["a"])).await.unwrap();
    let receive = receive_request("orders", 7, 1, Duration::ZERO);
    let held = tokens(&client.receive(receive).await.unwrap().into_inner().deliveries);
    client.settle(settle_request("orders", 7, settle_item(v1::SettleAction::Reject, &held))).await.unwrap();
    assert_sums(
        &sums(&cluster, 3).await,
        &[
            (r#"phalanx_discarded_recently{reason="rejected"}"#, 1.0),
            (r#"phalanx_discarded_unexpectedly{reason="rejected"}"#, 1.0),
            (r#"phalanx_queue_unread_total{namespace="default",queue="orders",reason="rejected"}"#, 1.0),
        ],
    );
    let pages = [page(&cluster, 1).await, page(&cluster, 2).await, page(&cluster, 3).await].concat();
    let heads = pages.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let told: BTreeSet<&str> = heads.collect();
    let manual = include_str!("../../../../docs/reference/metrics.md");
    let rows = manual.lines().filter_map(|line| line.strip_prefix("| `phalanx_")?.split('`').next());
    let described: BTreeSet<String> = rows.map(|name| format!("phalanx_{name}")).collect();
    assert_eq!(told, described.iter().map(String::as_str).collect());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_connection_of_a_monitor_holds_up_no_restart() {
    let mut cluster = TestCluster::started(1).await;
    let address = cluster.node(1).addresses().admin.clone();
    let mut monitor = tokio::net::TcpStream::connect(&address).await.unwrap();
    let request = format!("GET /metrics HTTP/1.1\r\nHost: {address}\r\n\r\n");
    monitor.write_all(request.as_bytes()).await.unwrap();
    assert!(monitor.read(&mut [0; 1024]).await.unwrap() > 0);
    cluster.stop(1).await;
    cluster.start_some(&[1]).await;
    drop(monitor);
}
