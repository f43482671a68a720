//! Consumers, prefetch counts, settles and `basic.get`.

use std::time::Duration;

use phalanx_gateway::OpenDirectory;
use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_amqp091::codec::method::*;

use crate::support::{Fixture, TestGateway, expect_method, from, table};

#[tokio::test(start_paused = true)]
async fn a_prefetch_count_holds_for_each_later_consumer() {
    let (_fixture, mut client) = Fixture::with_queue(&["a", "b", "c", "d", "e", "f"]).await;
    client.qos(2, false).await;
    client.consume("q").await;
    assert_eq!(client.deliveries(2).await, ["a", "b"]);
    client.qos(1, false).await;
    client.consume("q").await;
    assert_eq!(client.deliveries(1).await, ["c"]);
    client.expect_silence().await;
    client.ack(2, true).await;
    assert_eq!(client.deliveries(2).await, ["d", "e"]);
    client.expect_silence().await;
    client.ack(2, false).await;
    assert_eq!(client.channel_error().await, "PRECONDITION_FAILED - unknown delivery tag 2");
    assert_eq!(client.drain("q").await, ["c", "d", "e", "f"]);
}

#[tokio::test(start_paused = true)]
async fn a_global_prefetch_count_changes_at_once() {
    let (_fixture, mut client) = Fixture::with_queue(&["a", "b", "c", "d"]).await;
    client.qos(1, true).await;
    client.consume("q").await;
    assert_eq!(client.deliveries(1).await, ["a"]);
    client.qos(3, true).await;
    assert_eq!(client.deliveries(2).await, ["b", "c"]);
    client.qos(1, true).await;
    client.ack(2, true).await;
    client.expect_silence().await;
    client.ack(3, false).await;
    assert_eq!(client.deliveries(1).await, ["d"]);
}

#[tokio::test(start_paused = true)]
async fn a_busy_channel_keeps_no_messages_from_others_and_starves_no_queue() {
    let (_fixture, mut client) = Fixture::with_queue(&["a1", "a2", "a3", "a4"]).await;
    client.fill("other", &["b1", "b2", "b3", "b4"]).await;
    client.qos(1, true).await;
    client.consume("q").await;
    let mut bodies = client.deliveries(1).await;
    client.consume("other").await;
    for tag in 1..8 {
        client.expect_silence().await;
        assert_eq!(client.ready_count("q").await + client.ready_count("other").await, 8 - bodies.len());
        client.ack(tag, false).await;
        bodies.extend(client.deliveries(1).await);
    }
    assert!(!bodies.concat().contains('*'), "none of them was delivered before: {bodies:?}");
    for queue in ['a', 'b'] {
        assert!(bodies.iter().filter(|body| body.starts_with(queue)).is_sorted(), "{bodies:?}");
        assert!(bodies[..5].iter().filter(|body| body.starts_with(queue)).count() >= 2, "{bodies:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_was_overtaken_while_another_channel_held_it_back_is_redelivered() {
    let (fixture, mut busy) = Fixture::with_queue(&["held"]).await;
    let mut idle = fixture.gateway.connect().await;
    busy.fill("other", &["a", "b"]).await;
    busy.qos(1, true).await;
    busy.consume("q").await;
    busy.deliveries(1).await;
    busy.consume("other").await;
    idle.consume("other").await;
    assert_eq!(idle.deliveries(2).await, ["b", "a*"]);
}

#[tokio::test(start_paused = true)]
async fn a_requeued_message_keeps_its_place_and_a_rejected_one_is_gone() {
    let (_fixture, mut client) = Fixture::with_queue(&["a", "b", "c"]).await;
    client.qos(2, false).await;
    client.consume("q").await;
    client.deliveries(2).await;
    client.send(BasicNack { delivery_tag: 0, multiple: true, requeue: true }).await;
    assert_eq!(client.deliveries(2).await, ["a*", "b*"]);
    client.send(BasicReject { delivery_tag: 3, requeue: false }).await;
    assert_eq!(client.deliveries(1).await, ["c"]);
    expect_method!(BasicRecoverOk, client.call(BasicRecover { requeue: true }).await);
    assert_eq!(client.deliveries(2).await, ["b*", "c*"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_consumer_gets_nothing_more_and_keeps_what_it_has() {
    let (fixture, mut client) = Fixture::with_queue(&["a", "b"]).await;
    let consumer_tag = client.consume("q").await;
    client.deliveries(2).await;
    expect_method!(BasicCancelOk, client.call(BasicCancel { consumer_tag, no_wait: false }).await);
    client.publish("q", "c").await;
    client.expect_silence().await;
    assert_eq!(client.drain("q").await, ["c"]);
    client.ack(1, false).await;
    client.send(BasicReject { delivery_tag: 2, requeue: true }).await;
    assert_eq!(client.drain("q").await, ["b"]);
    assert_eq!(fixture.gateway.metric("phalanx_amqp_consumers"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_without_acks_has_no_prefetch_count_and_nothing_returns() {
    let (fixture, mut client) = Fixture::with_queue(&["a", "b", "c"]).await;
    client.qos(1, true).await;
    client.qos(1, false).await;
    client.call(BasicConsume { no_ack: true, ..from("q") }).await;
    assert_eq!(client.deliveries(3).await, ["a", "b", "c"]);
    expect_method!(ChannelCloseOk, client.call(ChannelClose::default()).await);
    assert_eq!(fixture.gateway.connect().await.ready_count("q").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_without_acks_waits_while_others_fill_the_prefetch_count_of_its_channel() {
    let (fixture, mut client) = Fixture::with_queue(&["held"]).await;
    client.fill("other", &["a", "b"]).await;
    client.qos(1, true).await;
    client.consume("q").await;
    client.deliveries(1).await;
    client.call(BasicConsume { no_ack: true, ..from("other") }).await;
    client.expect_silence().await;
    client.ack(1, false).await;
    assert_eq!(client.deliveries(2).await, ["a", "b"]);
    assert_eq!(fixture.gateway.connect().await.ready_count("other").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_hears_of_a_deleted_queue_and_may_still_ack() {
    let (fixture, mut client) = Fixture::with_queue(&["a"]).await;
    client.qos(1, true).await;
    let tag = client.consume("q").await;
    client.deliveries(1).await;
    fixture.native.admin().delete_queue("q").await.unwrap();
    assert_eq!(expect_method!(BasicCancel, client.method().await).consumer_tag, tag);
    client.ack(1, false).await;
    client.fill("q", &["b"]).await;
    client.call(BasicConsume { consumer_tag: tag, ..from("q") }).await;
    assert_eq!(client.deliveries(1).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_consumer_keeps_others_out_and_a_higher_priority_is_served_first() {
    let (fixture, mut first) = Fixture::with_queue(&[]).await;
    let mut second = fixture.gateway.connect().await;
    let exclusive =
        expect_method!(BasicConsumeOk, first.call(BasicConsume { exclusive: true, ..from("q") }).await);
    second.send(from("q")).await;
    assert_eq!(second.channel_error().await, "ACCESS_REFUSED - queue 'q' in vhost '/' in exclusive use");
    first.call(BasicCancel { consumer_tag: exclusive.consumer_tag, no_wait: false }).await;
    first.consume("q").await;
    second.qos(2, false).await;
    second.call(BasicConsume { arguments: table([("x-priority", 5.into())]), ..from("q") }).await;
    fixture.native.send("q", ["a", "b", "c"]).await.unwrap();
    assert_eq!(second.deliveries(2).await, ["a", "b"]);
    assert_eq!(first.deliveries(1).await, ["c"]);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_with_a_negative_priority_gets_only_what_others_have_no_room_for() {
    let (fixture, mut fallback) = Fixture::with_queue(&[]).await;
    fallback.call(BasicConsume { arguments: table([("x-priority", (-10).into())]), ..from("q") }).await;
    let mut usual = fixture.gateway.connect().await;
    usual.qos(2, false).await;
    usual.consume("q").await;
    fixture.native.send("q", ["a", "b", "c"]).await.unwrap();
    assert_eq!(usual.deliveries(2).await, ["a", "b"]);
    assert_eq!(fallback.deliveries(1).await, ["c"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_of_get_is_held_until_its_channel_closes() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("jobs", table([("x-queue-type", "quorum".into())])).await;
    client.publish("jobs", "a").await;
    client.publish("jobs", "b").await;
    assert_eq!(client.get("", false).await.unwrap().0.message_count, 1);
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert_eq!(client.ready_count("jobs").await, 1);
    client.call(ChannelClose::default()).await;
    client.open_channel(1).await;
    let (got, properties, body) = client.get("jobs", true).await.unwrap();
    assert_eq!((got.redelivered, body.as_str()), (true, "a"));
    assert_eq!(properties.headers, Some(table([("x-delivery-count", 1.into())])));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_and_its_acks_outlast_a_restart_of_the_cluster() {
    let (mut fixture, mut client) = Fixture::with_queue(&["a", "b", "c"]).await;
    client.qos(2, false).await;
    client.consume("q").await;
    client.deliveries(2).await;
    fixture.broker.crash().await;
    client.ack(1, false).await;
    client.expect_silence().await;
    fixture.broker.restart().await.unwrap();
    assert_eq!(client.deliveries(1).await, ["c"]);
    client.ack(2, false).await;
    expect_method!(ChannelCloseOk, client.call(ChannelClose::default()).await);
    assert_eq!(fixture.gateway.connect().await.drain("q").await, ["c"]);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_consumer_can_pause_and_resume_while_it_holds_a_delivery() {
    let (_fixture, mut client) = Fixture::with_queue(&["a"]).await;
    let exclusive = BasicConsume { exclusive: true, ..from("q") };
    let consumer_tag = expect_method!(BasicConsumeOk, client.call(exclusive.clone()).await).consumer_tag;
    client.deliveries(1).await;
    client.call(BasicCancel { consumer_tag, no_wait: false }).await;
    client.publish("q", "b").await;
    client.expect_silence().await;
    expect_method!(BasicConsumeOk, client.call(exclusive).await);
    assert_eq!(client.deliveries(1).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_consumer_gets_a_burst_that_expires_at_once() {
    const COUNT: usize = 5_000;
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("now", table([("x-message-ttl", 0.into())])).await;
    client.consume("now").await;
    let batches = (0..5).map(|_| fixture.native.send("now", vec!["m"; COUNT / 5]));
    futures::future::try_join_all(batches).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(fixture.native.admin().queue_info("now").await.unwrap().expired_total, 0);
    client.deliveries(COUNT).await;
}

#[tokio::test(start_paused = true)]
async fn a_higher_priority_takes_over_from_the_active_consumer_only_in_a_quorum_queue() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.qos(1, false).await;
    for (kind, takes_over) in [("classic", false), ("quorum", true)] {
        client
            .declare(kind, table([("x-queue-type", kind.into()), ("x-single-active-consumer", true.into())]))
            .await;
        let first = client.consume(kind).await;
        client.call(BasicConsume { arguments: table([("x-priority", 5.into())]), ..from(kind) }).await;
        client.publish(kind, "held").await;
        assert_eq!(expect_method!(BasicDeliver, client.method().await).consumer_tag != first, takes_over);
        client.content().await;
    }
    assert!(client.get("quorum", true).await.is_none());
    client.publish("quorum", "waits").await;
    client.send(BasicGet::default()).await;
    assert!(client.channel_error().await.starts_with("RESOURCE_LOCKED"), "the queue is not empty");
}

#[tokio::test(start_paused = true)]
async fn a_delivery_that_is_held_for_too_long_closes_its_channel_and_returns() {
    let (fixture, _) = Fixture::with_queue(&["a"]).await;
    let mut settings = Settings::default();
    settings.consumer_timeout_ms = Some(1_000);
    let gateway = TestGateway::start(&fixture.native, settings, OpenDirectory);
    let mut client = gateway.connect().await;
    client.declare("slow", table([("x-consumer-timeout", 12_000.into())])).await;
    client.consume("slow").await;
    for tag in 1..=2 {
        client.publish("slow", "in time").await;
        client.deliveries(1).await;
        tokio::time::sleep(Duration::from_secs(11)).await;
        client.ack(tag, false).await;
    }
    client.publish("slow", "late").await;
    client.deliveries(1).await;
    assert!(client.channel_error().await.contains("timed out. Timeout value used: 12000 ms"));
    assert_eq!(client.drain("slow").await, ["late"]);
    client.get("q", false).await.unwrap();
    assert!(client.channel_error().await.contains("Timeout value used: 1000 ms"));
}

#[tokio::test(start_paused = true)]
async fn a_get_is_served_beside_an_exclusive_or_single_active_consumer() {
    let fixture = Fixture::start().await;
    for (queue, exclusive) in [("exclusive", true), ("active", false)] {
        let mut client = fixture.gateway.connect().await;
        client.declare(queue, table([("x-single-active-consumer", (!exclusive).into())])).await;
        fixture.native.send(queue, ["a", "b", "c"]).await.unwrap();
        client.qos(1, false).await;
        client.call(BasicConsume { exclusive, ..from(queue) }).await;
        assert_eq!(client.deliveries(1).await, ["a"]);
        assert_eq!(client.get(queue, false).await.unwrap().2, "b");
        client.ack(1, false).await;
        assert_eq!(client.deliveries(1).await, ["c"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_requeue_ends_no_other_delivery_of_an_ordering_group() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let group = ["a", "b"].map(|body| phalanx_client::Message::new(body).group("g"));
    fixture.native.send("q", group).await.unwrap();
    client.consume("q").await;
    assert_eq!(client.deliveries(2).await, ["a", "b"]);
    client.send(BasicReject { delivery_tag: 1, requeue: true }).await;
    assert_eq!(client.deliveries(1).await, ["a*"]);
    client.ack(3, true).await;
    client.expect_silence().await;
    assert_eq!(fixture.native.admin().queue_info("q").await.unwrap().acked_total, 2);
}

#[tokio::test(start_paused = true)]
async fn by_default_only_a_quorum_queue_takes_a_message_back_after_half_an_hour() {
    let (_fixture, mut client) = Fixture::with_queue(&["a"]).await;
    client.consume("q").await;
    client.deliveries(1).await;
    tokio::time::sleep(Duration::from_secs(60 * 60)).await;
    client.ack(1, false).await;
    client.expect_silence().await;
    client.declare("quorum", table([("x-queue-type", "quorum".into())])).await;
    client.publish("quorum", "b").await;
    client.get("quorum", false).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30 * 60)).await;
    assert!(client.channel_error().await.contains("Timeout value used: 1800000 ms"));
    assert_eq!(client.drain("quorum").await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_at_the_limit_goes_on_while_it_acks_and_is_told_when_it_only_waits() {
    let (fixture, _) = Fixture::with_queue(&[]).await;
    let mut settings = Settings::default();
    settings.consumer_timeout_ms = Some(40 * 60_000);
    let gateway = TestGateway::start(&fixture.native, settings, OpenDirectory);
    let mut client = gateway.connect().await;
    for _ in 0..66 {
        fixture.native.send("q", ["m"; 1000]).await.unwrap();
    }
    client.consume("q").await;
    client.deliveries(65_536).await;
    tokio::time::sleep(Duration::from_secs(5 * 60)).await;
    client.ack(1, false).await;
    assert_eq!(client.deliveries(1).await, ["m"]);
    tokio::time::sleep(Duration::from_secs(30 * 60)).await;
    assert_eq!(client.ready_count("q").await, 463);
    tokio::time::sleep(Duration::from_secs(8 * 60)).await;
    assert!(client.channel_error().await.contains("limit of 65536 unacknowledged"));
    assert_eq!(client.ready_count("q").await, 65_999);
}
