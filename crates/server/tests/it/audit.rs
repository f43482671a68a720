//! `ReadAudit` shows who changed what. It is merged from all nodes, bounded, and shown only to authorized
//! callers.

use std::time::Duration;

use futures::StreamExt as _;
use phalanx_client::{
    Access, AccessAction, Admin, AuditEntry, AuditQuery, Client, Overflow, Peek, QueueSettings, Selection,
    SelectionAction, SubscriptionSettings, TopicSettings,
};
use phalanx_proto::v1;
use phalanx_server::auth::audit::recent::{ENTRIES_MAX, ENTRY_TEXT_BYTES_MAX, SHARE_ENTRIES_MAX};

use crate::access::{PASSWORD, denied, rule, user, with_access_rules};
use crate::access_check::policy;
use crate::support::{TestCluster, eventually};

const ANN: &str = "battery staple";

async fn through(cluster: &TestCluster, node: u64) -> Client {
    Client::builder().addresses([cluster.client_address(node)]).go_to_leader(false).connect().await.unwrap()
}

fn about(name: &str) -> AuditQuery {
    let mut query = AuditQuery::default();
    query.name = name.into();
    query
}

/// Call, name and outcome of the entries, oldest first.
async fn lines(admin: &Admin, query: &AuditQuery) -> Vec<String> {
    let entries = admin.read_audit(query).await.unwrap().entries;
    entries.iter().rev().map(|entry| format!("{} {} {}", entry.call, entry.name, entry.outcome)).collect()
}

/// All entries, read page by page.
async fn read_all(admin: &Admin, limit: u32) -> Vec<AuditEntry> {
    let (mut all, mut query) = (Vec::new(), AuditQuery::default());
    query.limit = limit;
    loop {
        let page = admin.read_audit(&query).await.unwrap();
        query.before = page.entries.last().map(|last| last.at);
        all.extend(page.entries);
        if !page.has_more {
            return all;
        }
    }
}

/// Makes many entries quickly: a name with a control character is refused before anything is written.
async fn purge_invalid(cluster: &TestCluster, names: impl Iterator<Item = String>) {
    let queues = cluster.queues(1);
    let purge = async |name| {
        queues.clone().purge_queue(v1::PurgeQueueRequest { name, ..Default::default() }).await.unwrap_err();
    };
    futures::stream::iter(names).for_each_concurrent(64, purge).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_call_is_there_once_whichever_node_took_it_and_a_dead_node_is_named() {
    let mut cluster = TestCluster::started(3).await;
    let mut admins = Vec::new();
    for node in 1..=3 {
        admins.push(through(&cluster, node).await.admin());
    }
    // At least two of these are forwarded to the catalog's leader.
    for round in 0..2 {
        for (node, admin) in (1..).zip(&admins) {
            admin.create_queue(&format!("q{round}{node}"), QueueSettings::default()).await.unwrap();
        }
    }
    for (admin, limit) in admins.iter().zip([1, 4, 0]) {
        let entries = read_all(admin, limit).await;
        let created = entries.iter().rev().filter(|entry| entry.outcome == "ok");
        let created: Vec<_> = created.map(|entry| (entry.name.as_str(), entry.node)).collect();
        assert_eq!(created, [("q01", 1), ("q02", 2), ("q03", 3), ("q11", 1), ("q12", 2), ("q13", 3)]);
        let last = &entries[0];
        assert_eq!((last.call.as_str(), last.namespace.as_str(), last.count), ("CreateQueue", "default", 1));
        assert!(last.subject.is_empty() && last.address.starts_with("127."), "{last:?}");
    }

    cluster.crash(3).await;
    let page = admins[0].read_audit(&AuditQuery::default()).await.unwrap();
    assert_eq!(page.silent_nodes, [3]);
    assert_eq!(page.entries.iter().filter(|entry| entry.outcome == "ok").count(), 4);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_says_what_was_asked_for_and_how_it_ended() {
    let mut cluster = TestCluster::started(1).await;
    let admin = through(&cluster, 1).await.admin();
    let lease =
        |seconds| QueueSettings { lease: Some(Duration::from_secs(seconds)), ..QueueSettings::default() };
    admin.create_queue("orders", lease(45)).await.unwrap();
    admin
        .update_queue(
            "orders",
            QueueSettings { length_max: Some(9), overflow: Overflow::DropOldest, ..lease(60) },
            None,
        )
        .await
        .unwrap();
    admin.create_queue("orders", QueueSettings::default()).await.unwrap_err();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin.create_subscription("news", "eu", SubscriptionSettings::default()).await.unwrap();
    admin.purge_queue("news/eu").await.unwrap();
    admin.create_queue("news/unrelated", QueueSettings::default()).await.unwrap();
    admin.put_policy(policy("slow")).await.unwrap();
    // None of these changes anything.
    admin.access_list().await.unwrap();
    admin.check_access(Some("user:ann"), &[]).await.unwrap();
    admin.peek("orders", Peek::default()).await.unwrap();

    let entries = admin.read_audit(&about("orders")).await.unwrap().entries;
    let told: Vec<_> = entries.iter().map(|entry| (entry.detail.as_str(), entry.outcome.as_str())).collect();
    let update = "lease_ms: 45000 -> 60000, length_max: 10000000 -> 9, overflow: default -> drop_oldest";
    assert_eq!(told, [("", "ALREADY_EXISTS"), (update, "ok"), ("lease_ms: 45000", "ok")]);
    let of_topic = ["CreateTopic news ok", "CreateSubscription news/eu ok", "PurgeQueue news/eu ok"];
    assert_eq!(lines(&admin, &about("news")).await, of_topic);
    assert_eq!(lines(&admin, &about("news/eu")).await, of_topic[1..]);
    assert_eq!(lines(&admin, &about("slow")).await, ["PutPolicy slow ok"]);
    assert_eq!(read_all(&admin, 0).await.len(), 8);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_names_only_the_settings_in_force_that_it_changes() {
    let mut cluster = TestCluster::started(1).await;
    let admin = through(&cluster, 1).await.admin();
    let detail = async |name| admin.read_audit(&about(name)).await.unwrap().entries.remove(0).detail;
    // The queue has its length from the policy, and the update leaves that out.
    admin.put_policy(policy("short")).await.unwrap();
    admin.create_queue("none", QueueSettings::default()).await.unwrap();
    let lease = Some(Duration::from_secs(45));
    admin.update_queue("none", QueueSettings { lease, ..QueueSettings::default() }, None).await.unwrap();
    assert_eq!(detail("none").await, "lease_ms: 30000 -> 45000");

    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    let short = TopicSettings { length_max: Some(9), ..TopicSettings::default() };
    admin.update_topic("news", short, None).await.unwrap();
    assert_eq!(detail("news").await, "length_max: 10000000 -> 9");
    admin.create_subscription("news", "eu", SubscriptionSettings::default()).await.unwrap();
    let other = SubscriptionSettings { lease, pattern: "eu.#".into(), ..SubscriptionSettings::default() };
    admin.update_subscription("news", "eu", other, None).await.unwrap();
    assert_eq!(detail("news/eu").await, "another pattern or filter, lease_ms: 30000 -> 45000");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_of_a_job_share_an_entry_and_reads_have_one_only_if_configured() {
    let mut cluster = TestCluster::new(1);
    cluster.config_mut(1).audit.browse = true;
    cluster.start_all().await;
    let client = through(&cluster, 1).await;
    let admin = client.admin();
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    for _ in 0..3 {
        client.send("q", vec!["secret"; 1_000]).await.unwrap();
        admin.peek("q", Peek::default()).await.unwrap();
    }
    let chosen = Selection { body_prefix: "secret".into(), ..Selection::default() };
    for action in [SelectionAction::Count, SelectionAction::Delete] {
        let job = admin.run_on_selection("q", chosen.clone(), action).await.unwrap();
        assert_eq!(job.finish().await.unwrap().chosen, 3_000);
    }
    assert_eq!(lines(&admin, &about("q")).await, ["CreateQueue q ok", "Peek q ok", "Sift q ok"]);
    let entries = admin.read_audit(&about("q")).await.unwrap().entries;
    assert_eq!((entries[0].detail.as_str(), entries[1].count), ("delete chosen messages", 3));
    assert!(entries[0].count >= 3, "{:?}", entries[0]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_newest_entries_and_a_bounded_part_of_their_texts() {
    let mut cluster = TestCluster::started(1).await;
    let admin = through(&cluster, 1).await.admin();
    let long = |number| format!("{number}\n{}", "x".repeat(ENTRY_TEXT_BYTES_MAX));
    purge_invalid(&cluster, (0..10).map(long)).await;
    purge_invalid(&cluster, (10..ENTRIES_MAX + 10).map(long)).await;
    let entries = read_all(&admin, u32::MAX).await;
    let mut numbers: Vec<usize> =
        entries.iter().map(|entry| entry.name.lines().next().unwrap().parse().unwrap()).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(10..ENTRIES_MAX + 10));
    assert!(entries.iter().all(|entry| entry.name.len() <= 256 && entry.outcome == "INVALID_ARGUMENT"));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_for_temporary_queues_keep_to_their_share_of_the_entries() {
    let mut cluster = TestCluster::started(1).await;
    let admin = through(&cluster, 1).await.admin();
    admin.create_queue("orders", QueueSettings::default()).await.unwrap();
    purge_invalid(&cluster, (0..SHARE_ENTRIES_MAX + 10).map(|number| format!("~reply.{number}\n"))).await;
    let entries = read_all(&admin, u32::MAX).await;
    assert_eq!((entries.len(), entries[SHARE_ENTRIES_MAX].name.as_str()), (SHARE_ENTRIES_MAX + 1, "orders"));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_manages_a_queue_reads_about_it_and_the_rest_needs_the_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(3), 3, dir.path(), "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap().admin();
    for queue in ["orders", "bills"] {
        root.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    root.put_policy(policy("orders")).await.unwrap();
    let rules = vec![rule(&[AccessAction::Manage], "orders"), rule(&[AccessAction::Send], "bills")];
    root.put_access(Access { name: "user:ann".into(), rules, ..Access::default() }, Some(ANN)).await.unwrap();
    let mut anns = Vec::new();
    for node in 1..=3 {
        anns.push(
            eventually("the node knows ann", async || user(&cluster, node, "ann", ANN).await.ok()).await,
        );
    }
    let ann = anns[1].admin();
    let elsewhere = QueueSettings { dead_letter: Some("other".into()), ..QueueSettings::default() };
    denied(ann.update_queue("orders", elsewhere, None).await, "may not send");
    for _ in 0..3 {
        denied(anns[1].send("other", ["one"]).await, "may not send");
    }
    denied(ann.read_audit(&about("bills")).await, "may not administrate \"bills\"");
    user(&cluster, 3, "mallory", ANN).await.unwrap_err();

    // A client retries a call that finds no leader yet.
    let decided = async |admin: &Admin, query| {
        let mut lines = lines(admin, &query).await;
        lines.retain(|line| line.ends_with(" ok") || line.ends_with("DENIED") || line.ends_with("CATED"));
        lines
    };
    let about_orders = ["CreateQueue orders ok", "UpdateQueue orders PERMISSION_DENIED"];
    assert_eq!(decided(&ann, AuditQuery::default()).await, about_orders);
    assert_eq!(decided(&ann, about("orders")).await, about_orders);
    let all = read_all(&root, 0).await;
    let one = |call: &str| all.iter().find(|entry| entry.call == call).unwrap();
    assert_eq!((one("Send").subject.as_str(), one("Send").count, one("Send").node), ("user:ann", 3, 2));
    assert_eq!(
        (one("log in").subject.as_str(), one("log in").outcome.as_str()),
        ("user:mallory", "UNAUTHENTICATED")
    );
    assert_eq!(
        (one("PutAccess").name.as_str(), one("PutPolicy").subject.as_str()),
        ("user:ann", "user:administrator")
    );
    assert!(all.iter().all(|entry| !entry.address.is_empty() && !entry.detail.contains(ANN)), "{all:#?}");
    let ann_logins = all.iter().filter(|entry| entry.call == "logged in" && entry.subject == "user:ann");
    assert_eq!(ann_logins.count(), 3, "one on each node, however many calls follow");
    let added = &one("PutAccess").detail;
    assert!(added.contains("+allow manage orders") && added.contains("+allow send bills"), "{added}");
    let mut by_mallory = AuditQuery::default();
    by_mallory.subject = "user:mallory".into();
    assert_eq!(decided(&root, by_mallory).await, ["log in  UNAUTHENTICATED"]);
    cluster.stop_all().await;
}
