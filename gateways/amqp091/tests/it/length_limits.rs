//! `x-max-length` and `x-max-length-bytes`.

use std::time::Duration;

use phalanx_client::Access;
use phalanx_gateway_amqp091::codec::method::*;

use crate::support::{Fixture, table};

/// Longer than two sweeps of the gateway.
const SWEPT: Duration = Duration::from_secs(40);

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0500}")).collect()
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_takes_every_publish_and_its_oldest_become_dead_letters() {
    for limit in [("x-max-length", 5.into()), ("x-max-length-bytes", 2_500.into())] {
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
    for limit in [("x-max-length", 1.into()), ("x-max-length-bytes", 500.into())] {
        let bodies = numbers(4);
        let (_fixture, mut client) = Fixture::with_queue(&[]).await;
        client.declare("latest", table([limit])).await;
        client.qos(1, false).await;
        client.consume("latest").await;
        client.publish("latest", &bodies[0]).await;
        assert_eq!(client.deliveries(1).await, bodies[..1]);
        client.call(ConfirmSelect::default()).await;
        for body in &bodies[1..] {
            client.publish("latest", body).await;
        }
        assert_eq!(client.confirms(3).await, [true; 3]);
        client.ack(1, false).await;
        assert_eq!(client.deliveries(1).await, bodies[3..]);
    }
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
    client.declare("capped", table([("x-max-length", 3.into()), ("x-max-length-bytes", 99.into())])).await;
    let admin = fixture.native.admin();
    let read = async || admin.extended().queue_info("capped").await.unwrap().queue().settings();
    let declared = read().await;
    assert_eq!((declared.extra.ready_max, declared.extra.ready_bytes_max), (Some(3), Some(99)));
    for (length_max, bytes_max) in [(Some(3), Some(99)), (declared.length_max, declared.bytes_max)] {
        let mut older = declared.base.clone();
        older.length_max = length_max;
        older.bytes_max = bytes_max;
        older.body_bytes_max = Some(99);
        admin.extended().update_queue("capped", older.into(), None, None).await.unwrap();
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

#[tokio::test(start_paused = true)]
async fn a_limit_of_bytes_keeps_a_queue_within_the_quota_of_its_namespace() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let admin = fixture.native.admin();
    let mut access = Access { name: "namespace:default".into(), ..Access::default() };
    // `q` has no limit, so it counts with 64 TiB.
    access.quota.bytes = 65 << 40;
    admin.put_access(access, None).await.unwrap();
    let arguments = [
        ("x-max-length-bytes", 100.into()),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "q".into()),
    ];
    client.declare("capped", table(arguments)).await;
    tokio::time::sleep(SWEPT).await;
    assert_eq!(admin.queue_info("capped").await.unwrap().queue.settings.bytes_max, Some(100));
    client.publish("capped", &numbers(1)[0]).await;
    tokio::time::sleep(SWEPT).await;
    assert_eq!(client.drain("q").await, numbers(1), "what is too large for it is a dead letter");
}

#[tokio::test(start_paused = true)]
async fn a_limit_of_zero_lets_no_message_wait() {
    for (limit, overflow, waiting, dead) in [
        ("x-max-length", "drop-head", 0, 3),
        ("x-max-length", "reject-publish", 0, 0),
        ("x-max-length", "reject-publish-dlx", 0, 3),
        ("x-max-length-bytes", "drop-head", 1, 2),
        ("x-max-length-bytes", "reject-publish", 1, 0),
    ] {
        let (_fixture, mut client) = Fixture::with_queue(&[]).await;
        let arguments = [
            (limit, 0.into()),
            ("x-overflow", overflow.into()),
            ("x-dead-letter-exchange", "".into()),
            ("x-dead-letter-routing-key", "q".into()),
        ];
        client.declare("none", table(arguments)).await;
        for body in ["a", "b", ""] {
            client.publish("none", body).await;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(client.drain("none").await, vec![""; waiting], "{limit} {overflow}");
        assert_eq!(client.ready_count("q").await, dead, "{limit} {overflow}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_of_zero_that_has_counted_as_one_counts_once_its_queue_is_empty() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    client.declare("none", table([("x-max-length", 0.into())])).await;
    let admin = fixture.native.admin();
    let mut older = admin.extended().queue_info("none").await.unwrap().queue().settings();
    older.extra.ready_max_zero = false;
    admin.extended().update_queue("none", older, None, None).await.unwrap();
    client.publish("none", "kept").await;
    tokio::time::sleep(SWEPT).await;
    assert_eq!(client.drain("none").await, ["kept"]);
    tokio::time::sleep(SWEPT).await;
    client.publish("none", "dropped").await;
    assert_eq!(client.ready_count("none").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_quota_drops_nothing_and_refuses_only_what_it_has_no_room_for() {
    let bodies = numbers(6);
    for (quota_bytes, accepted, kept, dead) in [(1 << 20, 6, 3..6, 1..3), (1_500, 2, 1..2, 0..0)] {
        let (fixture, mut client) = Fixture::with_queue(&[]).await;
        let mut access = Access { name: "namespace:default".into(), ..Access::default() };
        access.quota.bytes = (64 << 40) + quota_bytes;
        fixture.native.admin().put_access(access, None).await.unwrap();
        let arguments = [
            ("x-max-length-bytes", 1_500.into()),
            ("x-dead-letter-exchange", "".into()),
            ("x-dead-letter-routing-key", "q".into()),
        ];
        client.declare("capped", table(arguments)).await;
        client.publish("capped", &bodies[0]).await;
        client.get("capped", false).await.unwrap();
        client.call(ConfirmSelect::default()).await;
        for (index, body) in bodies.iter().enumerate().skip(1) {
            client.publish("capped", body).await;
            assert_eq!(matches!(client.method().await, Method::BasicAck(_)), index < accepted, "{index}");
        }
        tokio::time::sleep(SWEPT).await;
        assert!(client.drain("capped").await == bodies[kept]);
        assert!(client.drain("q").await == bodies[dead]);
    }
}
