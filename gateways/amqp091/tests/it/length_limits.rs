//! `x-max-length` and `x-max-length-bytes`.

use std::time::Duration;

use phalanx_gateway_amqp091::codec::method::*;

use crate::support::{Fixture, table};

/// Longer than two sweeps of the gateway.
const SWEPT: Duration = Duration::from_secs(40);

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0500}")).collect()
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_takes_every_publish_and_its_oldest_become_dead_letters() {
    for limit in [("x-max-length", 5.into()), ("x-max-length-bytes", 2_999.into())] {
        let (_fixture, mut client) = Fixture::with_queue(&[]).await;
        let arguments =
            [limit, ("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", "q".into())];
        client.declare("capped", table(arguments)).await;
        let bodies = numbers(120);
        for burst in bodies.chunks(20) {
            for body in burst {
                client.publish("capped", body).await;
            }
            assert_eq!(client.ready_count("capped").await, 5);
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(client.drain("capped").await == bodies[115..]);
        assert!(client.drain("q").await == bodies[..115]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_latest_value_waits_while_a_consumer_holds_an_older_one() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("latest", table([("x-max-length", 1.into())])).await;
    client.qos(1, false).await;
    client.consume("latest").await;
    client.publish("latest", "0").await;
    assert_eq!(client.deliveries(1).await, ["0"]);
    client.call(ConfirmSelect::default()).await;
    for body in ["1", "2", "3"] {
        client.publish("latest", body).await;
    }
    assert_eq!(client.confirms(3).await, [true; 3]);
    client.ack(1, false).await;
    assert_eq!(client.deliveries(1).await, ["3"]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_consumer_gets_a_burst_that_is_longer_than_the_limit() {
    for overflow in ["drop-head", "reject-publish"] {
        let (_fixture, mut client) = Fixture::with_queue(&[]).await;
        client.declare("short", table([("x-max-length", 10.into()), ("x-overflow", overflow.into())])).await;
        client.consume("short").await;
        let bodies = numbers(100);
        for body in &bodies {
            client.publish("short", body).await;
        }
        assert!(client.deliveries(100).await == bodies, "{overflow}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_an_older_gateway_or_client_has_written_counts_ready_messages_again() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("capped", table([("x-max-length", 3.into())])).await;
    let admin = fixture.native.admin();
    let read = async || admin.extended().queue_info("capped").await.unwrap().queue().settings();
    let declared = read().await;
    assert_eq!(declared.extra.ready_max, Some(3));
    for length_max in [Some(3), declared.length_max] {
        let mut older = declared.base.clone();
        older.length_max = length_max;
        admin.update_queue("capped", older, None).await.unwrap();
        tokio::time::sleep(SWEPT).await;
        assert_eq!(read().await, declared);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_arrive_although_their_queue_is_deleted_at_once() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    let arguments = [
        ("x-max-length", 1.into()),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "q".into()),
    ];
    client.declare("capped", table(arguments)).await;
    for _ in 0..3_000 {
        client.publish("capped", "m").await;
    }
    assert_eq!(client.call(QueueDelete::default()).await, QueueDeleteOk { message_count: 1 }.into());
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(client.ready_count("q").await, 2_999);
}
