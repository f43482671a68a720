//! Rows of the manual's table of differences that no other test shows.

use std::time::Duration;

use phalanx_gateway_amqp091::codec::method::*;
use phalanx_gateway_amqp091::codec::{FieldTable, FieldValue, Properties, write_method};
use tokio::io::AsyncWriteExt as _;
use tokio::time::sleep;

use crate::support::{Fixture, TestClient, expect_method, from, table, to};

/// Longer than the way of a dead letter.
pub const FORWARDED: Duration = Duration::from_secs(5);

/// Declares `work`, whose dead letters go to `q`.
pub async fn with_work(mut arguments: FieldTable) -> (Fixture, TestClient) {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    arguments.set("x-dead-letter-exchange", "");
    arguments.set("x-dead-letter-routing-key", "q");
    client.declare("work", arguments).await;
    (fixture, client)
}

fn quorum<const N: usize>(others: [(&str, FieldValue); N]) -> FieldTable {
    let mut arguments = table(others);
    arguments.set("x-queue-type", "quorum");
    arguments
}

/// The newest entry in `x-death`, after a message with these headers was rejected.
async fn death_of(headers: FieldTable) -> FieldTable {
    let (_fixture, mut client) = with_work(table([])).await;
    client.publish_with(to("work"), &Properties { headers: Some(headers), ..Default::default() }, "m").await;
    client.get("work", false).await.unwrap();
    client.send(BasicReject { delivery_tag: 1, requeue: false }).await;
    sleep(FORWARDED).await;
    let headers = client.get("q", true).await.unwrap().1.headers.unwrap();
    headers.get("x-death").unwrap().as_array().unwrap()[0].as_table().unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn transient_queues_and_messages_survive_a_restart() {
    let (mut fixture, mut client) = Fixture::with_queue(&[]).await;
    client.call(QueueDeclare { queue: "transient".into(), ..Default::default() }).await;
    client.call(ConfirmSelect::default()).await;
    client.publish("transient", "m").await;
    assert_eq!(client.confirms(1).await, [true]);
    fixture.broker.crash().await;
    fixture.broker.restart().await.unwrap();
    assert_eq!(client.drain("transient").await, ["m"]);
}

#[tokio::test(start_paused = true)]
async fn a_mandatory_delayed_message_is_confirmed_and_not_returned() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.call(ConfirmSelect::default()).await;
    client.publish_delayed("q", "m").await;
    assert_eq!(client.confirms(1).await, [true]);
    sleep(FORWARDED).await;
    assert_eq!(client.drain("q").await, ["m"]);
}

#[tokio::test(start_paused = true)]
async fn messages_that_return_to_a_quorum_queue_get_their_first_order() {
    let (fixture, mut client) = with_work(quorum([])).await;
    fixture.native.send("work", ["a", "b", "c"]).await.unwrap();
    client.get("work", false).await.unwrap();
    client.get("work", false).await.unwrap();
    for delivery_tag in [2, 1] {
        client.send(BasicReject { delivery_tag, requeue: true }).await;
    }
    assert_eq!(client.drain("work").await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_expires_behind_one_that_does_not() {
    let (_fixture, mut client) = with_work(table([])).await;
    client.publish("work", "stays").await;
    let expiring = Properties { expiration: Some("100".into()), ..Default::default() };
    client.publish_with(to("work"), &expiring, "expires").await;
    sleep(FORWARDED).await;
    assert_eq!(client.drain("q").await, ["expires"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_returns_to_a_full_queue_reaches_its_consumer() {
    let (fixture, mut client) = with_work(table([("x-max-length", 1.into())])).await;
    client.qos(1, false).await;
    client.consume("work").await;
    fixture.native.send("work", ["a", "b"]).await.unwrap();
    client.deliveries(1).await;
    client.send(BasicReject { delivery_tag: 1, requeue: true }).await;
    assert_eq!(client.deliveries(1).await, ["a*"]);
}

#[tokio::test(start_paused = true)]
async fn a_quorum_queue_overflows_as_a_classic_one() {
    for (overflow, dead_count) in [("reject-publish", 0), ("reject-publish-dlx", 1)] {
        let arguments = quorum([("x-max-length", 1.into()), ("x-overflow", overflow.into())]);
        let (_fixture, mut client) = with_work(arguments).await;
        client.call(ConfirmSelect::default()).await;
        client.publish("work", "a").await;
        client.publish("work", "b").await;
        assert_eq!(client.confirms(2).await, [true, false]);
        sleep(FORWARDED).await;
        assert_eq!(client.drain("q").await, vec!["b"; dead_count]);
    }
}

#[tokio::test(start_paused = true)]
async fn any_queue_can_have_an_exclusive_consumer_and_be_deleted_if_unused() {
    for arguments in [quorum([]), table([("x-single-active-consumer", true.into())])] {
        let (_fixture, mut client) = with_work(arguments).await;
        expect_method!(BasicConsumeOk, client.call(BasicConsume { exclusive: true, ..from("work") }).await);
        client.send(from("work")).await;
        assert!(client.channel_error().await.ends_with("in exclusive use"));
        let delete =
            QueueDelete { queue: "work".into(), if_unused: true, if_empty: true, ..Default::default() };
        expect_method!(QueueDeleteOk, client.call(delete).await);
    }
}

#[tokio::test(start_paused = true)]
async fn consumers_on_standby_are_counted_and_the_oldest_takes_over() {
    let (_fixture, mut client) = with_work(quorum([("x-single-active-consumer", true.into())])).await;
    let consumer_tag = client.consume("work").await;
    let second = client.consume("work").await;
    client.consume("work").await;
    let look = QueueDeclare { passive: true, ..Default::default() };
    assert_eq!(expect_method!(QueueDeclareOk, client.call(look).await).consumer_count, 3);
    client.call(BasicCancel { consumer_tag, no_wait: false }).await;
    client.publish("work", "m").await;
    assert_eq!(expect_method!(BasicDeliver, client.method().await).consumer_tag, second);
}

#[tokio::test(start_paused = true)]
async fn the_oldest_standby_of_a_classic_queue_takes_over_whatever_its_priority() {
    let (_fixture, mut client) = with_work(table([("x-single-active-consumer", true.into())])).await;
    let consumer_tag = client.consume("work").await;
    let second = client.consume("work").await;
    let arguments = table([("x-priority", 5.into())]);
    let third = BasicConsume { queue: "work".into(), arguments, ..Default::default() };
    expect_method!(BasicConsumeOk, client.call(third).await);
    client.call(BasicCancel { consumer_tag, no_wait: false }).await;
    client.publish("work", "m").await;
    assert_eq!(expect_method!(BasicDeliver, client.method().await).consumer_tag, second);
}

#[tokio::test(start_paused = true)]
async fn the_active_consumer_goes_on_when_its_successor_leaves() {
    let (_fixture, mut client) = with_work(quorum([("x-single-active-consumer", true.into())])).await;
    let active = client.consume("work").await;
    client.publish("work", "held").await;
    client.deliveries(1).await;
    let arguments = table([("x-priority", 5.into())]);
    let successor = BasicConsume { queue: "work".into(), arguments, ..Default::default() };
    let consumer_tag = expect_method!(BasicConsumeOk, client.call(successor).await).consumer_tag;
    client.call(BasicCancel { consumer_tag, no_wait: false }).await;
    client.publish("work", "next").await;
    assert_eq!(expect_method!(BasicDeliver, client.method().await).consumer_tag, active);
}

#[tokio::test(start_paused = true)]
async fn a_full_auto_delete_queue_leaves_at_most_its_surplus_as_dead_letters() {
    let (fixture, mut observer) = Fixture::with_queue(&[]).await;
    let mut client = fixture.gateway.connect().await;
    let arguments = table([
        ("x-max-length", 1.into()),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "q".into()),
    ]);
    client
        .call(QueueDeclare { queue: "brief".into(), auto_delete: true, arguments, ..Default::default() })
        .await;
    client.consume("brief").await;
    fixture.native.send("brief", ["a", "b"]).await.unwrap();
    client.deliveries(2).await;
    client.call(ChannelClose::default()).await;
    sleep(FORWARDED).await;
    let letters = observer.drain("q").await;
    assert!(letters.is_empty() || letters == ["a"], "{letters:?}");
}

#[tokio::test(start_paused = true)]
async fn an_ack_for_a_deleted_queue_settles_nothing_in_its_successor() {
    let (_fixture, mut client) = Fixture::with_queue(&["old"]).await;
    let consumer_tag = client.consume("q").await;
    client.deliveries(1).await;
    client.call(BasicCancel { consumer_tag, no_wait: false }).await;
    client.call(QueueDelete::default()).await;
    client.fill("q", &["new"]).await;
    client.consume("q").await;
    client.deliveries(1).await;
    client.ack(1, false).await;
    client.send(BasicReject { delivery_tag: 2, requeue: true }).await;
    assert_eq!(client.deliveries(1).await, ["new*"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_succeeds_after_the_queue_of_a_publish_was_deleted() {
    let (_fixture, mut client) = with_work(table([])).await;
    client.call(TxSelect {}).await;
    client.publish("work", "gone").await;
    client.publish("q", "kept").await;
    client.call(QueueDelete::default()).await;
    expect_method!(TxCommitOk, client.call(TxCommit {}).await);
    assert_eq!(client.drain("q").await, ["kept"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_reaches_a_queue_that_was_declared_after_the_publish() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.call(TxSelect {}).await;
    client.publish("late", "m").await;
    client.declare("late", table([])).await;
    expect_method!(TxCommitOk, client.call(TxCommit {}).await);
    assert_eq!(client.drain("late").await, ["m"]);
}

#[tokio::test(start_paused = true)]
async fn a_queue_does_not_expire_while_a_client_holds_its_message() {
    let (_fixture, mut client) = with_work(table([("x-expires", 1_000.into())])).await;
    let consumer_tag = client.consume("work").await;
    client.publish("work", "m").await;
    client.deliveries(1).await;
    client.call(BasicCancel { consumer_tag, no_wait: false }).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(client.ready_count("work").await, 0);
}

#[tokio::test(start_paused = true)]
async fn times_beyond_the_bounds_of_a_queue_are_rounded_up() {
    for (expires_ms, expires) in [(700_i64, Some(Duration::from_millis(700))), (366 * 86_400_000, None)] {
        let arguments = table([("x-expires", expires_ms.into()), ("x-message-ttl", 0.into())]);
        let (fixture, _client) = with_work(arguments).await;
        let settings = fixture.native.admin().queue_info("work").await.unwrap().queue.settings;
        assert_eq!((settings.expires, settings.ttl), (expires, Some(Duration::from_millis(1))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_beyond_its_delivery_limit_is_parked_without_an_exchange() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("once", quorum([("x-delivery-limit", 0.into())])).await;
    client.publish("once", "m").await;
    client.get("once", false).await.unwrap();
    client.send(BasicReject { delivery_tag: 1, requeue: true }).await;
    assert_eq!(client.ready_count("once").await, 0);
    assert_eq!(fixture.native.admin().queue_info("once").await.unwrap().parked, 1);
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_that_waits_takes_no_room_and_survives_a_purge() {
    let arguments = quorum([
        ("x-max-length", 1.into()),
        ("x-overflow", "reject-publish".into()),
        ("x-dead-letter-strategy", "at-least-once".into()),
    ]);
    let (fixture, mut client) = with_work(arguments).await;
    fixture.native.admin().delete_queue("q").await.unwrap();
    client.publish("work", "dead").await;
    client.get("work", false).await.unwrap();
    client.send(BasicReject { delivery_tag: 1, requeue: false }).await;
    sleep(FORWARDED).await;
    client.publish("work", "next").await;
    assert_eq!(client.call(QueuePurge::default()).await, QueuePurgeOk { message_count: 1 }.into());
    client.declare("q", table([])).await;
    sleep(4 * FORWARDED).await;
    assert_eq!(client.drain("q").await, ["dead"]);
}

#[tokio::test(start_paused = true)]
async fn the_count_of_a_published_death_goes_on() {
    let earlier = table([("queue", "work".into()), ("reason", "rejected".into()), ("count", 5.into())]);
    let death = death_of(table([("x-death", FieldValue::Array(vec![earlier.into()]))])).await;
    assert_eq!(death.get("count").unwrap().as_i64(), Some(6));
}

#[tokio::test(start_paused = true)]
async fn a_death_lists_the_routing_key_first() {
    let keys = |keys: &[&str]| FieldValue::Array(keys.iter().copied().map(FieldValue::from).collect());
    let death = death_of(table([("CC", keys(&["other"])), ("BCC", keys(&["work"]))])).await;
    assert_eq!(death.get("routing-keys"), Some(&keys(&["work", "other"])));
}

#[tokio::test(start_paused = true)]
async fn keys_that_are_no_text_match_only_wildcards_and_cannot_be_bound() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("other", table([])).await;
    let bind = |queue: &str, key: &str| QueueBind {
        queue: queue.into(),
        exchange: "amq.topic".into(),
        routing_key: key.into(),
        ..Default::default()
    };
    client.call(bind("q", "red.*")).await;
    client.call(bind("other", "red.\u{fffd}")).await;
    for header in ["CC", "BCC"] {
        let keys = FieldValue::Array(vec![FieldValue::LongString(b"red.\xff".to_vec().into())]);
        let properties = Properties { headers: Some(table([(header, keys)])), ..Default::default() };
        let publish = BasicPublish { exchange: "amq.topic".into(), ..to("blue") };
        client.publish_with(publish, &properties, header).await;
    }
    assert_eq!(client.drain("q").await, ["CC", "BCC"]);
    assert_eq!(client.ready_count("other").await, 0);

    let mut frame = bytes::BytesMut::new();
    write_method(&mut frame, 1, &bind("q", "~").into());
    *frame.iter_mut().find(|byte| **byte == b'~').unwrap() = 0xff;
    client.socket.write_all(&frame).await.unwrap();
    assert!(expect_method!(ConnectionClose, client.method().await).reply_text.contains("not UTF-8"));
}

#[tokio::test(start_paused = true)]
async fn line_ends_are_removed_from_names() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("wo\nrk\r\n", table([])).await;
    client
        .call(ExchangeDeclare { exchange: "x\n".into(), kind: "fanout".into(), ..Default::default() })
        .await;
    client.call(QueueBind { queue: "work\n".into(), exchange: "x\n".into(), ..Default::default() }).await;
    client.publish_with(BasicPublish { exchange: "x".into(), ..to("") }, &Properties::default(), "m").await;
    assert_eq!(client.drain("work").await, ["m"]);
}

#[tokio::test(start_paused = true)]
async fn a_name_with_another_control_character_is_refused() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.send(QueueDeclare { queue: "q\t".into(), ..Default::default() }).await;
    assert!(client.channel_error().await.contains("control characters"));
    client.send(ExchangeDeclare { exchange: "x\t".into(), kind: "topic".into(), ..Default::default() }).await;
    assert!(client.channel_error().await.contains("control characters"));
}

#[tokio::test(start_paused = true)]
async fn the_first_publish_after_a_native_deletion_reaches_the_alternate_exchange() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let arguments = table([("alternate-exchange", "amq.fanout".into())]);
    let declare =
        ExchangeDeclare { exchange: "x".into(), kind: "fanout".into(), arguments, ..Default::default() };
    client.call(declare).await;
    for is_transactional in [false, true] {
        client.declare("deleted", table([])).await;
        for (exchange, queue) in [("x", "deleted"), ("amq.fanout", "q")] {
            client
                .call(QueueBind { queue: queue.into(), exchange: exchange.into(), ..Default::default() })
                .await;
        }
        if is_transactional {
            client.call(TxSelect {}).await;
        }
        for body in ["before", "first", "second"] {
            client
                .publish_with(BasicPublish { exchange: "x".into(), ..to("") }, &Properties::default(), body)
                .await;
            if is_transactional {
                expect_method!(TxCommitOk, client.call(TxCommit {}).await);
            }
            // A declaration waits for the publish.
            client.ready_count("q").await;
            if body == "before" {
                fixture.native.admin().delete_queue("deleted").await.unwrap();
            }
        }
    }
    assert_eq!(client.drain("q").await, ["first", "second", "first", "second"]);
}
