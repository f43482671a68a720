//! Consumers with selectors, over real gRPC.

use std::time::Duration;

use phalanx_client::{
    Client, CreditStream, Error, HeaderChanges, Message, Peek, Place, QueueSettings, ReceiveOptions,
    ReceivedMessage, SettleItem, SubscriptionSettings, TopicSettings,
};

use crate::credit::{drain, take_one};
use crate::holds::{LONG, bodies, crash_leader, receive, with_jobs};

const RED: &str = "color = 'r'";
const MESSAGE_ID: &str = "phalanx-amqp-message-id";

/// The first letter of the body is its color.
fn colored(body: &'static str) -> Message {
    Message::new(body).header("color", &body[..1])
}

async fn select(client: &Client, queue: &str, selector: &str) -> Vec<ReceivedMessage> {
    receive(client, queue, client.random_id(), |options| options.selector = selector.into()).await.unwrap()
}

async fn open(client: &Client, queue: &str, selector: &str) -> CreditStream {
    client.consumer(queue).selector(selector).open_with_credit().await.unwrap()
}

async fn subscribe(client: &Client) {
    let kept = TopicSettings { retain: Some(LONG), ..TopicSettings::default() };
    client.admin().create_topic("news", kept).await.unwrap();
    let settings = SubscriptionSettings { lease: Some(LONG), ..SubscriptionSettings::default() };
    client.admin().create_subscription("news", "all", settings).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn matches_come_by_priority_and_group_and_the_rest_is_untouched() {
    let (mut cluster, client) = with_jobs(1).await;
    subscribe(&client).await;
    for (target, queue) in [("jobs", "jobs"), ("news", "news/all")] {
        let first = [colored("b1").group("g"), colored("r2").group("g"), colored("r3")];
        client.send(target, first).await.unwrap();
        // Several times what is read or pulled at once.
        for _ in 0..4 {
            client.send(target, vec!["other"; 5_000]).await.unwrap();
        }
        client.send(target, [colored("r4"), colored("r5").priority(3)]).await.unwrap();
        let mut stream = open(&client, queue, RED).await;
        stream.set_credit(9);
        assert_eq!(bodies(&drain(&mut stream).await), ["r5", "r3", "r4"]);
        let id = client.random_id();
        let head = client.receive_as(queue, id, ReceiveOptions::default()).await.unwrap();
        assert_eq!((bodies(&head), head[0].attempt), (vec!["b1"], 1));
        let ack = [SettleItem::ack(head[0].token)];
        let (freed, _) = tokio::join!(take_one(&mut stream, 1), client.settle_as(queue, id, &ack));
        assert_eq!(freed.message.body, "r2");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_selectors_share_their_matches_and_go_before_a_consumer_without_one() {
    let (mut cluster, client) = with_jobs(1).await;
    let mut streams = Vec::new();
    for selector in [RED, RED, ""] {
        let consumer = client.consumer("jobs").selector(selector).open().await.unwrap();
        streams.push(consumer);
    }
    client.send("jobs", ["r1", "b2", "r3"].map(colored)).await.unwrap();
    let mut held = Vec::new();
    for stream in &mut streams {
        held.push(stream.next().await.unwrap().unwrap());
    }
    assert_eq!(held.iter().map(|one| one.sequence()).collect::<Vec<_>>(), [1, 3, 2]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_are_found_in_a_backlog_on_disk_by_receives_and_peeks() {
    let (mut cluster, client) = with_jobs(1).await;
    let numbered = |n: u32| {
        Message::new(n.to_string()).correlation_id(format!("c{n}")).header(MESSAGE_ID, format!("m{n}"))
    };
    for half in [1..=1_500, 1_501..=3_000] {
        client.send("jobs", half.map(numbered)).await.unwrap();
    }
    client.send("jobs", vec![Message::new("twin").correlation_id("same"); 2_500]).await.unwrap();
    cluster.stop_all().await;
    cluster.start_all().await;
    for (selector, expected) in [
        ("@correlation_id in ('c2999', 'c7', 'none')", &["7", "2999"][..]),
        ("phalanx-amqp-message-id = 'm2500' or @sequence = 9", &["9", "2500"]),
        ("@correlation_id = 'c8' and color = 'r'", &[]),
        ("@correlation_id = 'same' and @sequence > 5499", &["twin"]),
    ] {
        // A receive answers with its first matches, without waiting for the rest of the search.
        let mut found = select(&client, "jobs", selector).await;
        found.extend(select(&client, "jobs", selector).await);
        assert_eq!(bodies(&found), expected, "{selector}");
    }
    for (id, count) in [("c2998", 1), ("none", 0), ("same", 2_500)] {
        let filter = format!("@correlation_id = '{id}'");
        let (mut next, mut found, mut looked_at) = (Some(0), 0, 0);
        while let Some(from_sequence) = next {
            let peek = Peek { filter: filter.clone(), from_sequence, max_messages: 1_000, ..Peek::default() };
            let page = client.admin().peek("jobs", peek).await.unwrap();
            next = page.next_sequence;
            found += page.messages.len() as u64;
            looked_at += page.looked_at;
        }
        assert_eq!(found, count, "{id}");
        assert!(count > 1 || looked_at == count, "{id}: {looked_at} messages were read");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receive_writes_nothing_without_a_match_is_woken_by_one_and_can_be_repeated() {
    let (mut cluster, client) = with_jobs(1).await;
    client.send("jobs", [colored("b1")]).await.unwrap();
    let shard = crate::message_calls::info(&cluster, 1, "jobs").await.queue.unwrap().shard;
    let applied = cluster.node(1).state().replica(shard).unwrap().applied_index.clone();
    let before = *applied.borrow();
    for _ in 0..40 {
        assert_eq!(select(&client, "jobs", RED).await, []);
    }
    assert!(*applied.borrow() - before < 20, "only the node's own entries");
    let id = client.random_id();
    let wait = |options: &mut ReceiveOptions| {
        options.selector = RED.into();
        options.request_id = Some(id);
        options.wait = Duration::from_secs(20);
    };
    let later = [colored("r2").delay(Duration::from_millis(50))];
    let (first, _) = tokio::join!(receive(&client, "jobs", id, wait), client.send("jobs", later));
    assert_eq!(bodies(&first.unwrap()), ["r2"]);
    assert_eq!(bodies(&receive(&client, "jobs", id, wait).await.unwrap()), ["r2"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_examined_again_after_changed_headers_and_a_seek() {
    let (mut cluster, client) = with_jobs(1).await;
    subscribe(&client).await;
    let by_id = "phalanx-amqp-message-id = 'new'";
    client.send("news", [colored("r1")]).await.unwrap();
    assert_eq!(select(&client, "news/all", by_id).await, []);
    let mut stream = open(&client, "news/all", RED).await;
    let nack = SettleItem::nack(take_one(&mut stream, 1).await.token, None);
    let changes = HeaderChanges::new().set("color", "b").set(MESSAGE_ID, "new");
    client.settle_with_headers("news/all", stream.id(), nack, changes).await.unwrap();
    assert_eq!(select(&client, "news/all", RED).await, []);
    assert_eq!(bodies(&select(&client, "news/all", by_id).await), ["r1"]);
    client.admin().seek_subscription("news", "all", Place::Sequence(1)).await.unwrap();
    assert_eq!(bodies(&select(&client, "news/all", RED).await), ["r1"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_keeps_to_the_selector_and_the_credit() {
    let (mut cluster, client) = with_jobs(3).await;
    let mut stream = open(&client, "jobs", RED).await;
    client.send("jobs", ["b1", "r2"].map(colored)).await.unwrap();
    assert_eq!(take_one(&mut stream, 3).await.message.body, "r2");
    client.send("jobs", [colored("r3")]).await.unwrap();
    crash_leader(&mut cluster, &client).await;
    client.send("jobs", ["b4", "r5", "r6"].map(colored)).await.unwrap();
    assert_eq!(bodies(&drain(&mut stream).await), ["r3", "r5"]);
    let rest = select(&client, "jobs", "").await;
    assert_eq!(bodies(&rest), ["b1", "b4", "r6"]);
    assert!(rest.iter().all(|one| one.attempt == 1));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_selector_that_cannot_be_served_is_refused_with_the_reason() {
    let (mut cluster, client) = with_jobs(1).await;
    let fair = QueueSettings { fair_by: Some("tenant".into()), ..QueueSettings::default() };
    client.admin().create_queue("fair", fair).await.unwrap();
    for (queue, selector, reason) in [
        ("jobs", "color =", "column"),
        ("jobs", "a = 1; copy if a = 2", "copy"),
        ("fair", RED, "not supported on a fair queue"),
    ] {
        let unary = client.receiver(queue).selector(selector).receive(1, Duration::ZERO).await.err();
        for error in [unary, client.consumer(queue).selector(selector).open().await.err()] {
            assert!(
                matches!(&error, Some(Error::Invalid { message }) if message.contains(reason)),
                "{error:?}"
            );
        }
    }
    cluster.stop_all().await;
}
