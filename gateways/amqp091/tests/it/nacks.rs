//! The order in which nacked messages come again, or become dead letters.

use std::time::Duration;

use phalanx_gateway_amqp091::codec::Properties;
use phalanx_gateway_amqp091::codec::method::*;
use tokio::time::sleep;

use crate::differences::{FORWARDED, with_work};
use crate::support::{Fixture, TestClient, expect_method, from, table, to};

/// The client holds `a` and `c` by `basic.get`, `b` by the consumer `z`, and `d` by the consumer `y`.
async fn holding_four() -> (Fixture, TestClient) {
    let (fixture, mut client) = with_work(table([])).await;
    fixture.native.send("work", ["a", "b", "c", "d"]).await.unwrap();
    client.qos(1, false).await;
    for tag in ["z", "y"] {
        client.get("work", false).await.unwrap();
        client.call(BasicConsume { consumer_tag: tag.into(), ..from("work") }).await;
        client.deliveries(1).await;
    }
    (fixture, client)
}

#[tokio::test(start_paused = true)]
async fn nacks_keep_their_order_across_consumers_and_a_multiple_one_goes_by_their_tags() {
    for (multiple, expected) in [(false, ["a", "b", "c", "d"]), (true, ["a", "c", "d", "b"])] {
        let (_fixture, mut client) = holding_four().await;
        let first_tag = if multiple { 4 } else { 1 };
        for delivery_tag in first_tag..=4 {
            client.send(BasicNack { delivery_tag, multiple, requeue: false }).await;
        }
        sleep(FORWARDED).await;
        assert_eq!(client.drain("q").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_multiple_nack_requeues_by_priority_and_dead_letters_in_the_order_of_delivery() {
    for requeue in [true, false] {
        let (_fixture, mut client) = with_work(table([("x-max-priority", 5.into())])).await;
        client.consume("work").await;
        for (priority, body) in [(Some(1), "low"), (Some(5), "high")] {
            client.publish_with(to("work"), &Properties { priority, ..Default::default() }, body).await;
            client.deliveries(1).await;
        }
        client.send(BasicNack { delivery_tag: 2, multiple: true, requeue }).await;
        if requeue {
            assert_eq!(client.deliveries(2).await, ["high*", "low*"]);
        } else {
            sleep(FORWARDED).await;
            assert_eq!(client.drain("q").await, ["low", "high"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_closing_channel_returns_the_messages_of_all_its_consumers_in_their_order() {
    let (fixture, mut client) = holding_four().await;
    let mut other = fixture.gateway.connect().await;
    other.consume("work").await;
    expect_method!(ChannelCloseOk, client.call(ChannelClose::default()).await);
    assert_eq!(other.deliveries(4).await, ["a*", "b*", "c*", "d*"]);
    other.expect_silence().await;
}

#[tokio::test(start_paused = true)]
async fn the_rejects_of_a_commit_go_by_the_tags_of_their_consumers_and_deliveries() {
    for is_atomic in [true, false] {
        let (_fixture, mut client) = holding_four().await;
        client.call(TxSelect {}).await;
        if !is_atomic {
            client.publish("missing", "m").await;
        }
        for delivery_tag in [2, 3, 4, 1] {
            client.send(BasicReject { delivery_tag, requeue: false }).await;
        }
        expect_method!(TxCommitOk, client.call(TxCommit {}).await);
        sleep(FORWARDED).await;
        assert_eq!(client.drain("q").await, ["a", "c", "d", "b"], "atomic: {is_atomic}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_retry_grows_with_rejects_and_a_closed_channel_but_not_with_nacks() {
    for is_get in [true, false] {
        let arguments = table([
            ("x-queue-type", "quorum".into()),
            ("x-delayed-retry-type", "all".into()),
            ("x-delayed-retry-min", 10_000.into()),
            ("x-delayed-retry-max", 35_000.into()),
        ]);
        let (fixture, mut observer) = with_work(arguments).await;
        fixture.native.send("work", ["m"]).await.unwrap();
        for (how, delay_secs) in
            [("nack", 10), ("reject", 10), ("commit", 20), ("nack", 20), ("close", 30), ("reject", 35)]
        {
            let mut client = fixture.gateway.connect().await;
            if is_get {
                client.get("work", false).await.unwrap();
            } else {
                client.consume("work").await;
                client.deliveries(1).await;
            }
            let reject = BasicReject { delivery_tag: 1, requeue: true };
            match how {
                "reject" => client.send(reject).await,
                "nack" => client.send(BasicNack { delivery_tag: 1, multiple: false, requeue: true }).await,
                "commit" => {
                    client.call(TxSelect {}).await;
                    client.send(reject).await;
                    client.call(TxCommit {}).await;
                }
                _ => {}
            }
            expect_method!(ChannelCloseOk, client.call(ChannelClose::default()).await);
            sleep(Duration::from_secs(delay_secs - 2)).await;
            assert_eq!(observer.ready_count("work").await, 0, "{how}");
            sleep(Duration::from_secs(4)).await;
            assert_eq!(observer.ready_count("work").await, 1, "{how}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_a_message_that_waits_for_its_retry() {
    let arguments = table([
        ("x-queue-type", "quorum".into()),
        ("x-delayed-retry-type", "all".into()),
        ("x-delayed-retry-min", 600_000.into()),
    ]);
    let (fixture, mut client) = with_work(arguments).await;
    fixture.native.send("work", ["rejected", "nacked", "ready"]).await.unwrap();
    client.get("work", false).await.unwrap();
    client.get("work", false).await.unwrap();
    client.send(BasicReject { delivery_tag: 1, requeue: true }).await;
    client.send(BasicNack { delivery_tag: 2, multiple: false, requeue: true }).await;
    sleep(Duration::from_secs(1)).await;
    let purge = QueuePurge { queue: "work".into(), ..QueuePurge::default() };
    assert_eq!(client.call(purge).await, QueuePurgeOk { message_count: 3 }.into());
}

#[tokio::test(start_paused = true)]
async fn with_a_delayed_retry_only_failures_count_towards_the_delivery_limit() {
    for kind in ["all", "returned", "failed"] {
        let arguments = table([
            ("x-queue-type", "quorum".into()),
            ("x-delivery-limit", 0.into()),
            ("x-delayed-retry-type", kind.into()),
            ("x-delayed-retry-min", 1_000.into()),
        ]);
        let (fixture, mut client) = with_work(arguments).await;
        fixture.native.send("work", ["a", "b"]).await.unwrap();
        let nack_all = || BasicNack { delivery_tag: 0, multiple: true, requeue: true };
        for count in 0..3_i64 {
            let (got, properties, body) = client.get("work", false).await.unwrap();
            assert_eq!((got.redelivered, body.as_str()), (count > 0, "a"), "{kind}");
            let headers = properties.headers.unwrap_or_default();
            assert_eq!(headers.get("x-acquired-count").and_then(|value| value.as_i64()).unwrap_or(0), count);
            client.send(nack_all()).await;
            sleep(Duration::from_secs(3)).await;
        }
        client.consume("work").await;
        assert_eq!(client.deliveries(2).await, ["a*", "b"], "{kind}");
        client.send(nack_all()).await;
        sleep(Duration::from_secs(3)).await;
        assert_eq!(client.deliveries(2).await, ["a*", "b*"], "{kind}");
        client.send(BasicReject { delivery_tag: 6, requeue: true }).await;
        sleep(FORWARDED).await;
        assert_eq!(client.drain("q").await, ["a"], "{kind}");
    }
}
