//! The Rust examples of the manual. `testing/checks/manual.py` requires each one to be an excerpt of a test.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{
    Client, Conditions, Delivery, Error, Id, Message, Peek, QueueSettings, ReceiveOptions, RecordChange,
    Selection, SelectionAction, SettleItem, SettleOutcome, SubscriptionSettings, TopicSettings,
};
use phalanx_memory::MemoryBroker;
use tokio::time::sleep;

/// Time is paused in these tests, so it passes only when all other work is done.
const WAIT: Duration = Duration::from_secs(10);

async fn with_queues(names: &[&str]) -> Result<(MemoryBroker, Client), Error> {
    let broker = MemoryBroker::start().await.expect("nothing is in its way");
    let client = broker.client().await.expect("it runs");
    for &name in names {
        client.admin().create_queue(name, QueueSettings::default()).await?;
    }
    Ok((broker, client))
}

async fn next(client: &Client, queue: &str) -> Result<Delivery, Error> {
    let mut received = client.receiver(queue).receive(1, WAIT).await?;
    Ok(received.pop().expect("a message waits"))
}

#[tokio::test(start_paused = true)]
async fn subscriptions_and_bindings_get_matching_messages() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["ledger"]).await?;
    let admin = client.admin();
    admin.create_topic("orders", TopicSettings::default()).await?;
    let settings = SubscriptionSettings { pattern: "*.eu".into(), ..Default::default() };
    admin.create_subscription("orders", "europe", settings).await?;
    client.send("orders", [Message::new("three anvils").routing_key("placed.eu")]).await?;
    let mut consumer = client.consumer("orders/europe").open().await?;
    assert_eq!(&consumer.next().await.unwrap()?.body()[..], b"three anvils");

    let large = Conditions { filter: "amount >= 100".into(), ..Conditions::default() };
    client.admin().create_binding("orders", "large", "ledger", large, None).await?;
    client.send("orders", [Message::new("a nail"), Message::new("a rocket").header("amount", "900")]).await?;
    assert_eq!(&next(&client, "ledger").await?.body()[..], b"a rocket");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_transaction_acks_its_input_and_sends_its_output() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["words", "capitals"]).await?;
    client.send("words", ["anvil"]).await?;
    let words = client.receiver("words").receive(16, Duration::from_secs(5)).await?;
    let mut transaction = client.transaction();
    for word in words {
        let result = Message::new(word.body().to_ascii_uppercase());
        transaction = transaction.ack(word).send("capitals", [result]);
    }
    transaction.commit().await?;
    assert_eq!(&next(&client, "capitals").await?.body()[..], b"ANVIL");
    assert_eq!(client.admin().queue_info("words").await?.acked_total, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_watch_builds_a_copy_of_the_records() -> Result<(), Error> {
    let (_broker, client) = with_queues(&[]).await?;
    client.records().put("exchange", "orders", "topic", None).await?;
    let mut copy = BTreeMap::new();
    let mut watch = client.records().watch("exchange", "");
    while let Some(change) = watch.next().await {
        match change? {
            RecordChange::Put(record) => drop(copy.insert(record.key, record.value)),
            RecordChange::Deleted { key, .. } => drop(copy.remove(&key)),
            RecordChange::Restarted => copy.clear(), // all records follow
            RecordChange::CaughtUp { .. } => break,  // or keep following the changes
            _ => {}
        }
    }
    assert_eq!(&copy["orders"][..], b"topic");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_nacked_message_returns_and_is_settled_without_a_handle() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["jobs"]).await?;
    client.send("jobs", ["no number"]).await?;
    let work = |body: &[u8]| String::from_utf8_lossy(body).parse::<u32>();
    let delivery = next(&client, "jobs").await?;
    match work(delivery.body()) {
        Ok(_) => delivery.ack().await?,
        Err(_) => delivery.nack(Duration::ZERO).await?, // zero: the queue's back-off applies
    }

    let consumer = client.random_id();
    let received = client.receive_as("jobs", consumer, ReceiveOptions::default()).await?;
    // Later, in any process:
    let outcomes = client.settle_as("jobs", consumer, &[SettleItem::ack(received[0].token)]).await?;
    assert_eq!(received[0].attempt, 2);
    assert_eq!(outcomes, [SettleOutcome::Acked]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_request_gets_its_reply() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["prices"]).await?;
    let stop = sleep(WAIT);
    let responder = client.serve("prices", 16, stop, |_request| async { Ok(Message::new("12.50")) });
    let request = client.request("prices", "anvil", Duration::from_secs(5));
    let ((), reply) = tokio::try_join!(responder, request)?;
    assert_eq!(&reply.body[..], b"12.50");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_succeeds_acks_its_message() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["tickets"]).await?;
    let stop = sleep(WAIT);
    client.send("tickets", [Message::new("ann 1").group("ann")]).await?;
    let handler = |delivery: Arc<Delivery>| async move {
        println!("{:?}", delivery.body());
        Ok(())
    };
    let consumer = client.consumer("tickets").window(64).open().await?;
    consumer.for_each_concurrent(16, stop, handler).await?;
    assert_eq!(client.admin().queue_info("tickets").await?.acked_total, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_request_id_stores_a_repeated_send_once() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["events"]).await?;
    let order_uuid = 7;
    for _ in 0..2 {
        client.send_with_id("events", ["order placed"], Id::from_u128(order_uuid)).await?;
    }
    assert_eq!(client.admin().queue_info("events").await?.ready, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_waits_and_can_be_cancelled() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["reminders"]).await?;
    let message = Message::new("your table is ready").delay(Duration::from_secs(600));
    let sequence = client.send("reminders", [message]).await?[0].sequence;
    assert!(client.receiver("reminders").receive(1, WAIT).await?.is_empty());
    client.admin().delete_messages("reminders", &[sequence]).await?;
    assert_eq!(client.admin().queue_info("reminders").await?.ready, 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_moved_back_and_replaced() -> Result<(), Error> {
    let (_broker, client) = with_queues(&["failed"]).await?;
    let settings = QueueSettings { dead_letter: Some("failed".into()), ..QueueSettings::default() };
    client.admin().create_queue("orders", settings).await?;
    for message in [Message::new("anvil").header("country", "de"), Message::new("amount: twelve")] {
        client.send("orders", [message]).await?;
        next(&client, "orders").await?.reject().await?;
    }
    sleep(WAIT).await;

    let german = Selection { filter: "country = 'de'".into(), ..Selection::default() };
    let job = client.admin().run_on_selection("failed", german, SelectionAction::MoveBack).await?;
    let moved = job.rate(100).finish().await?;

    let typo = Peek { body_contains: "twelve".into(), newest_first: true, ..Peek::default() };
    if let Some(old) = client.admin().peek("failed", typo).await?.messages.first() {
        client.admin().replace_message("failed", old.sequence, "orders", Message::new("amount: 12")).await?;
    }
    sleep(WAIT).await;
    assert_eq!(moved.done, 1);
    assert_eq!(client.admin().queue_info("orders").await?.ready, 2);
    Ok(())
}
