//! In-process calls on behalf of other principals are treated like calls over a socket.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use http::HeaderValue;
use phalanx_client::{Access, AccessAction, AccessRule, Client, Error, QueueSettings, Quota, TopicSettings};
use phalanx_proto::channel::Channel;
use phalanx_proto::v1;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_server::LocalApi;
use phalanx_server::status::{self, Reason};
use phalanx_state_machine::limits::{BYTES_MAX, LENGTH_MAX};
use serde_json::Value;
use tonic::Code;

use crate::access::{PASSWORD, user, with_access_rules};
use crate::support::{SOON, TestCluster, eventually};

/// A channel to the node in this process, for calls in this name.
fn channel(api: &LocalApi, principal: &'static str) -> Channel {
    let header = HeaderValue::from_str(&format!("Bearer {principal}")).unwrap();
    Channel::over(api.clone()).authorized(Arc::new(move || Some(header.clone())))
}

/// Calls as `user:ann`, who may send to "orders", with some quota.
async fn start(dir: &std::path::Path, quota: Quota) -> (TestCluster, Client) {
    let mut cluster = with_access_rules(TestCluster::new(1), 1, dir, "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    root.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    root.admin().create_queue("bills", QueueSettings::default()).await.unwrap();
    let both = AccessRule::everywhere([AccessAction::Send, AccessAction::Receive]);
    let not_bills = AccessRule {
        deny: true,
        names: phalanx_client::AccessNames::Exactly("bills".into()),
        ..both.clone()
    };
    let ann = Access { name: "user:ann".into(), rules: vec![both, not_bills], quota, ..Access::default() };
    root.admin().put_access(ann, Some("battery staple")).await.unwrap();
    (cluster, root)
}

// One thread, so that the test sees the audit log of the node.
#[tokio::test]
async fn s1_a_call_in_a_name_is_refused_counted_and_audited_as_over_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, _root) = start(dir.path(), Quota::default()).await;
    let api = cluster.node(1).local_api();
    let builder = Client::builder().addresses([cluster.client_address(1)]).go_to_leader(false);
    let builder = builder
        .connector(move |_| Channel::over(api.clone()))
        .token(|| "from:127.0.0.9:7 name:user:ann".to_owned());
    let local = builder.connect().await.unwrap();
    let remote = user(&cluster, 1, "ann", "battery staple").await.unwrap();

    let refusals = || {
        let errors = cluster.node(1).state().call_metrics.errors();
        errors.filter(|(reason, _)| *reason == "PERMISSION_DENIED").map(|(_, count)| count).sum::<u64>()
    };
    let mut seen = Vec::new();
    for (name, client) in [("remote", remote), ("local", local)] {
        client.send("orders", ["one"]).await.expect("it is allowed");
        let (log, before) = (dir.path().join(name), refusals());
        let subscriber = tracing_subscriber::fmt().json().with_writer(File::create(&log).unwrap()).finish();
        let guard = tracing::subscriber::set_default(subscriber);
        let error: Error = client.send("bills", ["one"]).await.expect_err("it is denied");
        drop(guard);
        let lines = std::fs::read_to_string(log).unwrap();
        let lines = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let mut audited: Vec<Value> = lines
            .filter(|line| line["target"] == "phalanx_audit")
            .map(|line| line["fields"].clone())
            .collect();
        assert_eq!(audited.len(), 1, "{audited:?}");
        let address = audited[0]["address"].take();
        assert_eq!(address.as_str().expect("an address") == "127.0.0.9:7", name == "local");
        assert!(error.to_string().contains("user:ann may not send to \"bills\""), "{error}");
        seen.push((error, audited, refusals() - before));
    }
    assert_eq!(seen[0], seen[1]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_have_the_quota_of_their_caller_and_are_drained_when_the_node_stops() {
    let dir = tempfile::tempdir().unwrap();
    let quota = Quota { calls: 1, ..Quota::default() };
    let (mut cluster, root) = start(dir.path(), quota).await;
    // The shard has applied all earlier entries once this write is answered.
    root.admin().purge_queue("orders").await.unwrap();
    let shard = root.admin().queue_info("orders").await.unwrap().queue.shard;
    let applied = async || {
        let groups = root.admin().status().await.unwrap().groups;
        groups.into_iter().find(|group| group.group == shard).unwrap().applied_index
    };
    let before = applied().await;
    let api = cluster.node(1).local_api();
    let receive = |principal, wait_ms| {
        let mut client = MessagesClient::new(channel(&api, principal));
        let consumer_id = vec![7; 16].into();
        let request =
            v1::ReceiveRequest { queue: "orders".into(), consumer_id, wait_ms, ..Default::default() };
        async move { client.receive(request).await }
    };
    assert_eq!(receive("anonymous", 0).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(receive("user:ann", 0).await.unwrap_err().code(), Code::Unauthenticated, "no principal");

    let mut waiting = Box::pin(receive("name:user:ann", 20_000));
    assert!(futures::poll!(waiting.as_mut()).is_pending(), "there is no message");
    let waiting = tokio::spawn(waiting);
    let over = receive("name:user:ann", 0).await.expect_err("a second call");
    assert!(over.message().contains("user:ann may have 1 calls"), "{over}");
    // A receive first looks for messages through the log. A stop during that write leaves its outcome
    // unknown.
    eventually("the receive waits", async || (applied().await > before).then_some(())).await;
    drop(root);
    let state = Arc::downgrade(cluster.node(1).state());
    cluster.stop(1).await;
    let ended = tokio::time::timeout(SOON, waiting).await.expect("it ends").unwrap();
    // The node has answered. A call that is cut off has no reason.
    if let Err(error) = ended {
        assert!(status::has_reason(&error, Reason::Unavailable), "{error}");
    }
    let late = receive("name:user:ann", 0).await.expect_err("the node has stopped");
    assert_eq!((late.code(), status::reason_of(&late)), (Code::Unavailable, None));
    eventually("nothing of the node is left", async || state.upgrade().is_none().then_some(())).await;
    drop(api);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_crashes_cuts_its_own_calls_off() {
    let mut cluster = TestCluster::started(1).await;
    cluster
        .queues(1)
        .create_queue(v1::CreateQueueRequest { name: "orders".into(), ..Default::default() })
        .await
        .unwrap();
    let api = cluster.node(1).local_api();
    let mut client = MessagesClient::new(channel(&api, "anonymous"));
    let attach =
        v1::ConsumerAttach { queue: "orders".into(), consumer_id: vec![7; 16].into(), ..Default::default() };
    let frames = futures::stream::iter([v1::ConsumeRequest { attach: Some(attach), ..Default::default() }]);
    let frames = futures::StreamExt::chain(frames, futures::stream::pending());
    let mut stream = client.consume(frames).await.unwrap().into_inner();
    let reading = tokio::spawn(async move { while let Ok(Some(_)) = stream.message().await {} });
    let state = Arc::downgrade(cluster.node(1).state());
    tokio::time::timeout(SOON, cluster.crash(1)).await.expect("it ends");
    tokio::time::timeout(SOON, reading).await.expect("the stream ends").unwrap();
    eventually("nothing of the node is left", async || state.upgrade().is_none().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_fetch_copies_nothing_in_the_process_and_also_works_over_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, root) = start(dir.path(), Quota::default()).await;
    let kept = TopicSettings { retain: Some(Duration::from_secs(3600)), ..TopicSettings::default() };
    root.admin().create_topic("events", kept).await.unwrap();
    root.send("events", ["one"]).await.unwrap();
    let api = cluster.node(1).local_api();
    let builder = Client::builder().addresses([cluster.client_address(1)]).go_to_leader(false);
    let builder = builder.connector(move |_| Channel::over(api.clone()));
    let local = builder.token(|| "name:user:administrator".to_owned()).connect().await.unwrap();
    let body = async |client: &Client| {
        let mut page = client.log("events").fetch_shared(0, 0).await.unwrap();
        assert_eq!(page.messages.len(), 1);
        page.messages.remove(0).message.body
    };
    assert_eq!(body(&root).await, "one");
    // A checkpoint may move the body between two fetches.
    eventually("two fetches share a buffer", async || {
        let first = body(&local).await;
        let second = body(&local).await;
        assert_eq!(first, "one");
        (first.as_ptr() == second.as_ptr()).then_some(())
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_shared_fetch_of_old_records_is_throttled_while_writers_wait() {
    const BODY_BYTES: usize = 100 * 1024;
    const PAGE_BYTES: u32 = 3 * 1024 * 1024;
    let mut cluster = TestCluster::new(1);
    cluster.config_mut(1).limits.payload_memory_bytes = 1024 * 1024;
    cluster.config_mut(1).limits.throttle_replays = true;
    cluster.start_all().await;
    let api = cluster.node(1).local_api();
    let builder = Client::builder().addresses([cluster.client_address(1)]).go_to_leader(false);
    let builder = builder.connector(move |_| Channel::over(api.clone()));
    let local = builder.token(|| "name:user:administrator".to_owned()).connect().await.unwrap();
    // Only the readers of a topic without a limit on its size are throttled.
    for (topic, retain_bytes) in [("old", BYTES_MAX), ("busy", 1 << 20)] {
        let settings = TopicSettings {
            retain_bytes: Some(retain_bytes),
            length_max: Some(LENGTH_MAX),
            ..TopicSettings::default()
        };
        local.admin().create_topic(topic, settings).await.unwrap();
    }
    for _ in 0..64 {
        local.send("old", [vec![1; BODY_BYTES]]).await.unwrap();
    }
    let write = async |_| loop {
        local.send("busy", [vec![2; BODY_BYTES]]).await.unwrap();
    };
    let log = local.log("old");
    let read = eventually("a shared fetch is throttled", async || {
        let pages = try_join_all((0..8).map(|_| log.fetch_shared(0, PAGE_BYTES))).await.unwrap();
        assert_eq!(log.fetch(0, PAGE_BYTES).await.unwrap().messages.len(), 30);
        pages.into_iter().find(|page| page.messages.is_empty())
    });
    let throttled = tokio::select! {
        _ = join_all((0..16).map(write)) => unreachable!("the writers do not end"),
        throttled = read => throttled,
    };
    assert_eq!((throttled.next_offset, throttled.bounds.end_offset), (0, 64));
    cluster.stop_all().await;
}
