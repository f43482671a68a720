//! Dead letters over real gRPC. Rejected, failed and expired messages reach their target once and in order,
//! on any shard, even while leaders change, and when the target is full or deleted.

use std::time::Duration;

use phalanx_client::{
    Client, DeadLetterReason, Error, Message, ParkedReason, Peek, QueueSettings, RejectDetails,
    SubscriptionSettings, TopicSettings,
};
use phalanx_state_machine::limits::{HOPS_MAX, LEASE_MAX_MS};

use crate::message_calls::move_leader;
use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain};

/// Number of messages that are rejected while leaders change.
const MESSAGES: usize = 300;
/// Number of queues, so that some are on the same shard and some on others.
const QUEUES: usize = 10;

fn to(target: &str) -> QueueSettings {
    QueueSettings { dead_letter: Some(target.to_owned()), ..QueueSettings::default() }
}

/// Creates a queue whose dead letters stay on its shard, and one whose dead letters go to another shard.
/// Returns each with its target.
async fn near_and_far(client: &Client) -> [(String, String); 2] {
    let admin = client.admin();
    let shard = admin.create_queue("failed", QueueSettings::default()).await.unwrap().shard;
    let (mut near, mut far) = (None, None);
    for number in 0..QUEUES {
        let name = format!("jobs-{number}");
        let queue = admin.create_queue(&name, to("failed")).await.unwrap();
        *(if queue.shard == shard { &mut near } else { &mut far }) = Some(name);
    }
    [near, far].map(|name| (name.expect("one of each"), "failed".to_owned()))
}

/// Receives and rejects `count` messages, one after the other.
async fn reject(client: &Client, queue: &str, count: usize) {
    // The last delivery of a batch waits for all rejects before it, however slow the machine is.
    let receiver = client.receiver(queue).lease(Duration::from_millis(LEASE_MAX_MS));
    let mut rejected = 0;
    while rejected < count {
        for delivery in receiver.receive(64, Duration::from_secs(5)).await.unwrap() {
            delivery.reject().await.unwrap();
            rejected += 1;
        }
    }
}

async fn first(client: &Client, queue: &str) -> Message {
    let delivery = client.receiver(queue).receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
    let message = delivery.message().clone();
    delivery.ack().await.unwrap();
    message
}

fn header(message: &Message, name: &str) -> String {
    let value = message.headers.get(&format!("phalanx-dead-letter-{name}")).cloned().unwrap_or_default();
    String::from_utf8(value.to_vec()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_rejected_or_fails_or_expires_is_in_the_target_and_says_why() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    for (queue, target) in near_and_far(&client).await {
        let settings = QueueSettings { max_deliveries: Some(2), ..to(&target) };
        admin.update_queue(&queue, settings, None).await.unwrap();
        client.send(&queue, [Message::new("rejected").group("g").header("kind", "a")]).await.unwrap();
        reject(&client, &queue, 1).await;
        let dead_letter = first(&client, &target).await;
        let said = ["queue", "reason", "attempts"].map(|name| header(&dead_letter, name));
        assert_eq!(said, [queue.as_str(), "rejected", "1"]);
        assert_eq!((&dead_letter.group[..], &dead_letter.headers["kind"][..]), (&b"g"[..], &b"a"[..]));

        client.send(&queue, [Message::new("fails")]).await.unwrap();
        for _ in 0..2 {
            let got = client.receiver(&queue).receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
            got.nack(Duration::ZERO).await.unwrap();
        }
        let dead_letter = first(&client, &target).await;
        assert_eq!(
            (header(&dead_letter, "reason").as_str(), header(&dead_letter, "attempts").as_str()),
            ("max-deliveries", "2")
        );

        client.send(&queue, [Message::new("expires").ttl(Duration::from_millis(1))]).await.unwrap();
        let dead_letter = first(&client, &target).await;
        assert_eq!(
            (header(&dead_letter, "reason").as_str(), &dead_letter.body[..]),
            ("expired", &b"expires"[..])
        );
        let info = eventually("the queue knows that all have arrived", async || {
            admin.queue_info(&queue).await.ok().filter(|info| info.leaving == 0)
        })
        .await;
        assert_eq!((info.ready, info.leased, info.parked, info.dead_lettered_total), (0, 0, 0, 3));
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_arrive_once_and_in_order_while_leaders_move_and_nodes_restart() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let [(near, _), (far, _)] = near_and_far(&client).await;
    for queue in [&near, &far] {
        let messages = (0..MESSAGES).map(|number| Message::new(format!("{queue} {number:03}")).group("one"));
        client.send(queue, messages.collect::<Vec<_>>()).await.unwrap();
    }
    let trouble = async {
        for queue in [far.as_str(), "failed", near.as_str(), "failed"] {
            move_leader(&cluster, queue).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::join!(reject(&client, &near, MESSAGES), reject(&client, &far, MESSAGES), trouble);
    for node in 1..=3 {
        cluster.stop(node).await;
        cluster.start_some(&[node]).await;
    }
    let all = drain(&client, "failed", 2 * MESSAGES).await;
    for queue in [near, far] {
        let expected: Vec<String> = (0..MESSAGES).map(|number| format!("{queue} {number:03}")).collect();
        let got: Vec<&String> = all.iter().filter(|text| text.starts_with(&queue)).collect();
        assert!(got.into_iter().eq(&expected), "all of {queue}, once, in order");
    }
    assert_eq!(client.admin().queue_info("failed").await.unwrap().ready, 0);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_target_waits_and_what_went_to_a_deleted_one_is_parked() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let small = QueueSettings { length_max: Some(2), ..QueueSettings::default() };
    for number in 0..QUEUES {
        let (queue, target) = (format!("jobs-{number}"), format!("failed-{number}"));
        admin.create_queue(&target, small.clone()).await.unwrap();
        admin.create_queue(&queue, to(&target)).await.unwrap();
        client.send(&queue, ["0", "1", "2", "3"]).await.unwrap();
        reject(&client, &queue, 4).await;
        assert_eq!(drain(&client, &target, 4).await, ["0", "1", "2", "3"]);
        admin.delete_queue(&target).await.unwrap();
        client.send(&queue, ["4"]).await.unwrap();
        reject(&client, &queue, 1).await;
        eventually("it is parked", async || {
            admin.queue_info(&queue).await.ok().filter(|info| (info.parked, info.leaving) == (1, 0))
        })
        .await;
        // Other settings may still be changed. A later queue with the target's name gets dead letters only
        // after the setting names it again.
        admin.create_queue(&target, small.clone()).await.unwrap();
        admin.update_queue(&queue, to(&target), None).await.unwrap();
        admin.redrive(&queue, &[]).await.unwrap();
        reject(&client, &queue, 1).await;
        assert_eq!(drain(&client, &target, 1).await, ["4"]);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_goes_round_comes_to_rest() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let ttl = Some(Duration::from_millis(1));
    let brief = QueueSettings { ttl, max_deliveries: Some(1), ..QueueSettings::default() };
    admin.create_queue("ping", brief.clone()).await.unwrap();
    admin
        .create_queue("pong", QueueSettings { dead_letter: Some("ping".into()), ..brief.clone() })
        .await
        .unwrap();
    admin
        .update_queue("ping", QueueSettings { dead_letter: Some("pong".into()), ..brief }, None)
        .await
        .unwrap();
    client.send("ping", ["ball"]).await.unwrap();
    // After each redrive, the message may pass as many queues as the first time.
    for round in 1..=3 {
        let queue = eventually("it is parked", async || {
            let (ping, pong) = (admin.queue_info("ping").await.ok()?, admin.queue_info("pong").await.ok()?);
            let left = ping.dead_lettered_total + pong.dead_lettered_total;
            let at_rest = ping.parked + pong.parked == 1 && left == round * (HOPS_MAX as u64 + 1);
            at_rest.then_some(if ping.parked == 1 { "ping" } else { "pong" })
        })
        .await;
        let parked = admin.peek(queue, Peek { parked: true, ..Peek::default() }).await.unwrap().messages;
        assert_eq!(parked[0].parked, Some(ParkedReason::DeadLetterCycle));
        assert_eq!(admin.redrive(queue, &[]).await.unwrap(), 1);
        // After a redrive it no longer expires, but it can still fail.
        let again = client.receiver(queue).receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
        again.nack(Duration::ZERO).await.unwrap();
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_rejects_may_have_a_message_back_as_often_as_it_likes() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let brief = QueueSettings { ttl: Some(Duration::from_millis(1)), ..QueueSettings::default() };
    admin.create_queue("wait", brief.clone()).await.unwrap();
    admin.create_queue("work", to("wait")).await.unwrap();
    let back = QueueSettings { dead_letter: Some("work".into()), ..brief };
    admin.update_queue("wait", back, None).await.unwrap();
    client.send("work", ["retry me"]).await.unwrap();
    reject(&client, "work", HOPS_MAX + 4).await;
    assert_eq!(first(&client, "work").await.body, "retry me");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_has_dead_letters_of_its_own_and_wrong_targets_are_refused() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_topic("orders", TopicSettings::default()).await.unwrap();
    admin.create_queue("failed", QueueSettings::default()).await.unwrap();
    let settings = |target: &str| SubscriptionSettings {
        dead_letter: Some(target.to_owned()),
        ..SubscriptionSettings::default()
    };
    let refused = [
        admin.create_subscription("orders", "a", settings("orders")).await.map(drop),
        admin.create_subscription("orders", "a", settings("nothing")).await.map(drop),
        admin.create_queue("a", to("a")).await.map(drop),
        admin.create_queue("a", to("orders/all")).await.map(drop),
    ];
    assert!(refused.iter().all(|outcome| matches!(outcome, Err(Error::Invalid { .. }))), "{refused:?}");
    for name in ["all", "other"] {
        admin.create_subscription("orders", name, settings("failed")).await.unwrap();
    }
    client.send("orders", ["one"]).await.unwrap();
    reject(&client, "orders/all", 1).await;
    assert_eq!(header(&first(&client, "failed").await, "queue"), "orders/all");
    assert_eq!(drain(&client, "orders/other", 1).await, ["one"], "others are not touched");
    eventually("the topic lets go of it", async || {
        admin.topic_info("orders").await.ok().filter(|info| info.stored == 0)
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_named_reasons_lead_to_the_target_from_queues_and_subscriptions() {
    let cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("failed", QueueSettings::default()).await.unwrap();
    let reasons = vec![DeadLetterReason::MaxDeliveries, DeadLetterReason::Expired];
    let settings = QueueSettings { dead_letter_on: reasons.clone(), max_deliveries: Some(1), ..to("failed") };
    assert_eq!(admin.create_queue("jobs", settings).await.unwrap().settings.dead_letter_on, reasons);
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    let settings = SubscriptionSettings {
        dead_letter: Some("failed".into()),
        dead_letter_on: reasons.clone(),
        max_deliveries: Some(1),
        ..SubscriptionSettings::default()
    };
    let subscription = admin.create_subscription("news", "audit", settings).await.unwrap();
    assert_eq!(subscription.settings.dead_letter_on, reasons);
    for (sent_to, queue) in [("jobs", "jobs"), ("news", "news/audit")] {
        client.send(sent_to, ["dropped"]).await.unwrap();
        reject(&client, queue, 1).await;
        client.send(sent_to, ["kept"]).await.unwrap();
        let receiver = client.receiver(queue);
        receiver
            .receive(1, Duration::from_secs(20))
            .await
            .unwrap()
            .remove(0)
            .nack(Duration::ZERO)
            .await
            .unwrap();
        assert_eq!(first(&client, "failed").await.body, "kept");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_that_waits_through_a_restart_keeps_its_cause_and_names_its_origin() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let narrow = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    client.admin().create_queue("failed", narrow).await.unwrap();
    let uid = client.admin().create_queue("jobs", to("failed")).await.unwrap().uid;
    client.send("jobs", ["a", "b"].map(|body| Message::new(body).header("kind", "sent"))).await.unwrap();
    let mut consumer = client.consumer("jobs").open().await.unwrap();
    for cause in ["short".to_owned(), "é".repeat(3_000)] {
        let delivery = consumer.next().await.unwrap().unwrap();
        delivery.reject_with(RejectDetails::new(cause).header("kind", "bad")).await.unwrap();
    }
    consumer.close().await.unwrap();
    cluster.stop_all().await;
    cluster.start_all().await;
    for (sequence, cause) in [(1, "short".to_owned()), (2, "é".repeat(2_044))] {
        let dead_letter = first(&client, "failed").await;
        assert_eq!((header(&dead_letter, "cause"), &dead_letter.headers["kind"][..]), (cause, &b"bad"[..]));
        assert!(header(&dead_letter, "origin").starts_with(&format!("{uid} {sequence} ")));
    }
    cluster.stop_all().await;
}
