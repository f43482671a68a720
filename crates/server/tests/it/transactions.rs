//! Transactions over real gRPC: the input is acknowledged exactly when the output is stored, even while
//! leaders change.

use std::time::Duration;

use phalanx_client::headers::deduplication::{ROLL_BACK, SOURCE};
use phalanx_client::{Client, Error, Message, QueueSettings, SubscriptionSettings, TopicSettings};

use crate::message_calls::move_leader;
use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain};

/// Number of messages that are processed while leaders change.
const MESSAGES: usize = 400;

async fn create(client: &Client, settings: QueueSettings) {
    let admin = client.admin();
    let shard = admin.create_queue("in", settings).await.unwrap().shard;
    // Without `beside`, a new queue goes to the shard with the fewest queues.
    for name in ["out", "rest"] {
        assert_eq!(
            admin.create_queue_beside(name, "in", QueueSettings::default()).await.unwrap().shard,
            shard
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_is_done_as_a_whole_or_not_at_all() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    create(&client, QueueSettings { lease: Some(Duration::from_secs(2)), ..QueueSettings::default() }).await;
    admin.create_topic_beside("news", "in", TopicSettings::default()).await.unwrap();
    admin.create_subscription("news", "all", SubscriptionSettings::default()).await.unwrap();
    client.send("in", ["1", "2", "3"]).await.unwrap();

    let mut consumer = client.consumer("in").open().await.unwrap();
    let first = consumer.next().await.unwrap().unwrap();
    let second = client.receiver("in").receive(1, Duration::ZERO).await.unwrap();
    assert!(second.is_empty(), "the consumer has them all");
    let second = consumer.next().await.unwrap().unwrap();
    let transaction =
        client.transaction().ack(first).reject(second).send("out", ["a", "b"]).send("news", ["c"]);
    let sent = transaction.send("out", ["d"]).commit().await.unwrap();
    assert_eq!(sent.iter().map(|sent| sent.sequence).collect::<Vec<_>>(), [1, 2, 3, 1]);
    assert_eq!(drain(&client, "out", 3).await, ["a", "b", "d"]);
    assert_eq!(drain(&client, "news/all", 1).await, ["c"]);

    let third = consumer.next().await.unwrap().unwrap();
    let refused = client.transaction().ack(third).send("out", ["x"]).send("nowhere", ["x"]).commit().await;
    assert!(matches!(refused, Err(Error::QueueNotFound { .. })), "{refused:?}");
    let again = consumer.next().await.unwrap().unwrap();
    assert_eq!((again.body().as_ref(), again.attempt()), (&b"3"[..], 1), "given back, and not counted");
    consumer.close().await.unwrap();
    let lost = client.transaction().ack(again).send("out", ["x"]).commit().await;
    assert!(matches!(lost, Err(Error::LeaseOver { .. })), "{lost:?}");
    let (input, out) = (admin.queue_info("in").await.unwrap(), admin.queue_info("out").await.unwrap());
    assert_eq!((input.ready + input.leased, out.ready), (1, 0));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_publishes_to_several_topics_even_if_one_feeds_the_other() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_topic("first", TopicSettings::default()).await.unwrap();
    admin.create_topic_beside("second", "first", TopicSettings::default()).await.unwrap();
    admin.create_binding("first", "feed", "second", Default::default(), None).await.unwrap();
    let marked = SubscriptionSettings { filter: "exists(mark)".into(), ..SubscriptionSettings::default() };
    admin.create_subscription("second", "marked", marked).await.unwrap();
    let messages = |body| [Message::new("unmarked"), Message::new(body).header("mark", "1")];
    client
        .transaction()
        .send("first", messages("fed"))
        .send("second", messages("own"))
        .commit()
        .await
        .unwrap();
    assert_eq!(drain(&client, "second/marked", 2).await, ["own", "fed"]);
    cluster.stop_all().await;
}

/// Creates queues on two shards.
async fn create_apart(client: &Client, names: [&str; 2], settings: QueueSettings) {
    let admin = client.admin();
    let shard = admin.create_queue(names[0], settings).await.unwrap().shard;
    let other = admin.create_queue(names[1], QueueSettings::default()).await.unwrap().shard;
    assert_ne!(shard, other, "new queues go to the emptiest shard");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_transaction_sends_to_another_shard_leaves_with_it_and_arrives_as_it_was_sent() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    create_apart(&client, ["one", "two"], QueueSettings::default()).await;
    let late = Message::new("late").delay(Duration::from_secs(3_600));
    let first = Message::new("first").priority(3);
    let sent = client
        .transaction()
        .send("one", ["x"])
        .send("two", [late, "plain".into(), first])
        .commit()
        .await
        .unwrap();
    assert_eq!(
        sent.iter().map(|sent| sent.sequence).collect::<Vec<_>>(),
        [1, 0, 0, 0],
        "their places are not known yet"
    );
    eventually("it has arrived", async || {
        let two = admin.queue_info("two").await.ok()?;
        ((two.ready, two.delayed) == (3, 1)).then_some(())
    })
    .await;
    let taken = client.receiver("two").receive(9, Duration::ZERO).await.unwrap();
    let bodies: Vec<_> = taken.iter().map(|one| one.body().clone()).collect();
    assert_eq!((bodies, taken[0].message().headers.len()), (vec!["first".into(), "plain".into()], 0));

    let one = client.receiver("one").receive(1, Duration::ZERO).await.unwrap().remove(0);
    let apart =
        client.transaction().ack(one).ack(taken.into_iter().next().unwrap()).commit().await.unwrap_err();
    assert!(apart.to_string().contains("colocate_with"), "{apart}");
    let known = Message::new("x").deduplication_id("x");
    let new = Message::new("y").deduplication_id("y");
    client.send("two", [known.clone()]).await.unwrap();
    for messages in [[known.clone(), known], [new.clone(), new.clone()]] {
        client.transaction().send("one", ["x"]).send("two", messages).commit().await.unwrap();
    }
    let arrived = eventually("the new one has arrived", async || {
        let peek = phalanx_client::Peek { from_sequence: 4, ..Default::default() };
        let messages = admin.peek("two", peek).await.ok()?.messages;
        (messages.last()?.message.body == "y").then_some(messages.len())
    });
    assert_eq!(arrived.await, 2, "the target drops duplicates");
    assert!(client.send("two", [new]).await.unwrap()[0].duplicate);
    let nobody = admin.create_queue_beside("three", "nobody", QueueSettings::default()).await;
    assert!(matches!(nobody, Err(Error::Invalid { .. })), "{nobody:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_input_has_exactly_one_output_while_leaders_move() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let settings = QueueSettings { lease: Some(Duration::from_secs(1)), ..QueueSettings::default() };
    create(&client, settings.clone()).await;
    transform(&cluster, &client, ["in", "out"]).await;
    create_apart(&client, ["near", "far"], settings).await;
    transform(&cluster, &client, ["near", "far"]).await;
    cluster.stop_all().await;
}

/// Takes from the first queue and sends to the second, while leaders of both move.
async fn transform(cluster: &TestCluster, client: &Client, [from, to]: [&str; 2]) {
    client.send(from, (0..MESSAGES).map(|number| Message::new(format!("{number:03}")))).await.unwrap();
    let work = async {
        let receiver = client.receiver(from);
        eventually("all are taken", async || {
            let taken = receiver.receive(16, Duration::from_millis(500)).await.ok()?;
            let is_idle = taken.is_empty();
            let mut transaction = client.transaction();
            for one in taken {
                let body = one.body().clone();
                transaction = transaction.ack(one).send(to, [body]);
            }
            transaction.commit().await.ok()?;
            let info = client.admin().queue_info(from).await.ok()?;
            (is_idle && info.ready + info.leased == 0).then_some(())
        })
        .await;
    };
    let trouble = async {
        for queue in [from, to, from, to] {
            move_leader(cluster, queue).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::join!(work, trouble);
    let mut out = drain(client, to, MESSAGES).await;
    out.sort();
    assert_eq!(out, (0..MESSAGES).map(|number| format!("{number:03}")).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_send_stays_behind_an_awaited_commit_and_a_staged_one_is_whole_or_absent() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    create(&client, QueueSettings::default()).await;
    let far = client.admin().create_queue("far", QueueSettings::default()).await.unwrap();
    assert_ne!(far.shard, client.admin().queue_info("out").await.unwrap().queue.shard);
    for bytes in [usize::MAX, 1] {
        let transaction = || {
            client.transaction().await_arrival().stage_above(bytes).send("out", ["a"]).send("far", ["1", "2"])
        };
        let refused = transaction().send("nowhere", ["x"]).commit().await.unwrap_err();
        assert!(refused.is_queue_missing(), "{refused:?}");
        assert_eq!(transaction().commit().await.unwrap().len(), 3);
        client.send("far", ["3"]).await.unwrap();
    }
    assert_eq!(drain(&client, "far", 6).await, ["1", "2", "3", "1", "2", "3"]);
    assert_eq!(client.admin().queue_info("out").await.unwrap().sent_total, 2);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_duplicate_rolls_back_on_any_shard_and_when_staged_but_a_retry_of_a_relay_does_not() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    create(&client, QueueSettings::default()).await;
    let far = admin.create_queue("far", QueueSettings::default()).await.unwrap();
    assert_ne!(far.shard, admin.queue_info("out").await.unwrap().queue.shard);
    for target in ["rest", "far"] {
        for bytes in [usize::MAX, 1] {
            let transaction = |source: &'static str| {
                let message = Message { deduplication_id: bytes.to_string(), ..Message::new("m") };
                let message = message.header(ROLL_BACK, "").header(SOURCE, source);
                client.transaction().stage_above(bytes).send("out", [source]).send(target, [message])
            };
            // The second commit begins while the id may still be in the outbox.
            transaction("first").commit().await.unwrap();
            let refused = transaction("second").commit().await.unwrap_err();
            assert!(
                matches!(&refused, Error::Invalid { message } if message.contains(ROLL_BACK)),
                "{refused}"
            );
            transaction("first").await_arrival().commit().await.unwrap();
        }
        assert_eq!(admin.queue_info(target).await.unwrap().ready, 2);
    }
    assert_eq!(drain(&client, "out", 8).await, ["first"; 8]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_staged_transaction_commits_once_although_its_queue_moves_during_the_staging() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let shard = admin.create_queue("out", QueueSettings::default()).await.unwrap().shard;
    // Each message is staged by a call of its own.
    let bodies: Vec<String> = (0..300).map(|number| number.to_string()).collect();
    let commit = client.transaction().await_arrival().stage_above(1).send("out", bodies.clone()).commit();
    let move_away = async {
        eventually("the staging has begun", async || {
            let queues = admin.list_queues().await.ok()?;
            queues.into_iter().find(|queue| queue.name.starts_with("~outbox."))
        })
        .await;
        admin.move_queue("out", shard % 3 + 1).await.unwrap();
    };
    tokio::join!(commit, move_away).0.unwrap();
    assert_eq!(admin.queue_info("out").await.unwrap().sent_total, 300);
    assert_eq!(drain(&client, "out", bodies.len()).await, bodies);
    cluster.stop_all().await;
}

/// Acknowledges a new message of `source`, and sends `bodies` to `out`.
async fn pass_on(client: &Client, source: &str, bodies: &[&str]) -> Result<(), Error> {
    client.send(source, ["input"]).await.unwrap();
    let input = client.receiver(source).receive(1, Duration::ZERO).await.unwrap().remove(0);
    let messages = bodies.iter().map(|body| Message::new((*body).to_owned()));
    client.transaction().ack(input).send("out", messages).commit().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_keep_their_order_when_their_source_or_their_target_moves() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    // The queue that moves, and its new shard. Before that, `in` is on shard 1 and `out` on shard 2.
    for (moved, shard) in [("out", 1), ("in", 2), ("in", 3)] {
        // While it has one large body, it takes only small ones. So the second large one stays in the outbox.
        let tight =
            QueueSettings { bytes_max: Some(1_500), body_bytes_max: Some(1_000), ..Default::default() };
        for (name, settings, shard) in [("in", QueueSettings::default(), 1), ("out", tight, 2)] {
            admin.create_queue(name, settings).await.unwrap();
            admin.move_queue(name, shard).await.unwrap();
        }
        let (first, second) = ("1".repeat(1_000), "2".repeat(1_000));
        client.send("out", [first.clone()]).await.unwrap();
        pass_on(&client, "in", &[&second]).await.unwrap();
        admin.move_queue(moved, shard).await.unwrap();

        for early in [pass_on(&client, "in", &["3"]).await, client.await_transactions("in", "out").await] {
            assert!(matches!(early, Err(Error::QueueFull { .. })), "{moved} to {shard}: {early:?}");
        }
        let taken = client.receiver("out").receive(1, Duration::ZERO).await.unwrap().remove(0);
        assert_eq!(*taken.body(), first);
        taken.ack().await.unwrap();
        eventually("it is committed", async || pass_on(&client, "in", &["3"]).await.ok()).await;
        client.await_transactions("in", "out").await.unwrap();
        client.send("out", ["4"]).await.unwrap();
        assert_eq!(drain(&client, "out", 3).await, [second.as_str(), "3", "4"]);
        for name in ["in", "out"] {
            admin.delete_queue(name).await.unwrap();
        }
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_has_moved_does_not_wait_for_what_others_add_to_its_earlier_outbox() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    // It has room for one large body and a small one.
    let tight = QueueSettings { bytes_max: Some(1_500), body_bytes_max: Some(1_000), ..Default::default() };
    let plain = QueueSettings::default;
    for (name, settings, shard) in [("in", plain(), 1), ("other", plain(), 1), ("out", tight, 2)] {
        admin.create_queue(name, settings).await.unwrap();
        admin.move_queue(name, shard).await.unwrap();
    }
    let [first, second, later] = ["1", "2", "4"].map(|digit| digit.repeat(1_000));
    client.send("out", [first]).await.unwrap();
    pass_on(&client, "in", &[&second]).await.unwrap();
    admin.move_queue("in", 2).await.unwrap();
    let early = pass_on(&client, "in", &["3"]).await;
    assert!(matches!(early, Err(Error::QueueFull { .. })), "{early:?}");

    pass_on(&client, "other", &[&later]).await.unwrap();
    client.receiver("out").receive(1, Duration::ZERO).await.unwrap().remove(0).ack().await.unwrap();
    eventually("it is committed", async || pass_on(&client, "in", &["3"]).await.ok()).await;
    assert_eq!(drain(&client, "out", 3).await, [second.as_str(), "3", &later]);
    cluster.stop_all().await;
}
