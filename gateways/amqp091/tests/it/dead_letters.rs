//! Dead letters of queues that end, and of messages that a queue does not take.

use std::time::Duration;

use phalanx_client::QueueSettings;
use phalanx_gateway::objects::Definition;
use phalanx_gateway_amqp091::codec::method::*;
use phalanx_gateway_amqp091::codec::{FieldTable, Properties};
use tokio::time::sleep;

use crate::support::{Fixture, table, to};

/// Longer than a deletion waits, and than two sweeps of the gateway.
const SWEPT: Duration = Duration::from_secs(40);

fn dead_letters_to_q() -> FieldTable {
    table([("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", "q".into())])
}

/// Rejects a message that cannot leave the queue until long after its connection has ended.
async fn check_outlasts(declare: QueueDeclare) {
    let (fixture, mut observer) = Fixture::with_queue(&[]).await;
    let mut client = fixture.gateway.connect().await;
    client.call(QueueDeclare { queue: "brief".into(), arguments: dead_letters_to_q(), ..declare }).await;
    let admin = fixture.native.admin();
    let transit = admin.queue_info("brief").await.unwrap().queue.settings.dead_letter.unwrap();
    let open = admin.queue_info(&transit).await.unwrap().queue.settings;
    admin.update_queue(&transit, QueueSettings { length_max: Some(1), ..open.clone() }, None).await.unwrap();
    fixture.native.send(&transit, ["in the way"]).await.unwrap();
    client.consume("brief").await;
    client.publish("brief", "dead").await;
    client.deliveries(1).await;
    client.send(BasicReject { delivery_tag: 1, requeue: false }).await;
    drop(client);
    sleep(SWEPT).await;
    admin.update_queue(&transit, open, None).await.unwrap();
    sleep(SWEPT).await;
    assert_eq!(observer.drain("q").await, ["dead"]);
    assert!(admin.queue_info("brief").await.unwrap_err().is_queue_missing());
    assert_eq!(fixture.gateway.metric("phalanx_amqp_consumers"), 0);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_queue_stays_until_its_dead_letters_have_left() {
    check_outlasts(QueueDeclare { exclusive: true, ..Default::default() }).await;
}

#[tokio::test(start_paused = true)]
async fn an_auto_delete_queue_stays_until_its_dead_letters_have_left() {
    check_outlasts(QueueDeclare { auto_delete: true, ..Default::default() }).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_without_room_is_a_dead_letter_unless_the_queue_only_rejects() {
    let (fixture, _) = Fixture::with_queue(&[]).await;
    let large = "x".repeat(200);
    for (overflow, limit, value, is_acked, is_dead) in [
        ("reject-publish", "x-max-length", 1, false, false),
        ("reject-publish-dlx", "x-max-length", 1, false, true),
        ("drop-head", "x-max-length-bytes", 100, true, true),
    ] {
        let mut client = fixture.gateway.connect().await;
        let mut arguments = dead_letters_to_q();
        arguments.set("x-overflow", overflow);
        arguments.set(limit, value);
        client.declare(overflow, arguments).await;
        client.call(ConfirmSelect::default()).await;
        client.publish(overflow, "first").await;
        let expiring = Properties { expiration: Some("1000".into()), ..Properties::default() };
        client.publish_with(to(overflow), &expiring, &large).await;
        assert_eq!(client.confirms(2).await, [true, is_acked], "{overflow}");
        sleep(Duration::from_secs(2)).await;
        if is_acked {
            assert_eq!(client.get("q", true).await.unwrap().2, "first", "the head goes first");
        }
        assert_eq!(client.ready_count("q").await, usize::from(is_dead), "{overflow}");
        if let Some((_, properties, body)) = client.get("q", true).await {
            assert_eq!(body, large);
            assert_eq!(properties.headers.unwrap().get("x-first-death-reason"), Some(&"maxlen".into()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_of_one_nack_keep_the_order_of_their_deliveries_and_their_priorities() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    let mut arguments = dead_letters_to_q();
    arguments.set("x-max-priority", 9);
    client.declare("ranked", arguments).await;
    client.consume("ranked").await;
    for priority in [1, 9, 5] {
        let properties = Properties { priority: Some(priority), ..Properties::default() };
        client.publish_with(to("ranked"), &properties, "m").await;
        client.deliveries(1).await;
    }
    client.send(BasicNack { delivery_tag: 0, multiple: true, requeue: false }).await;
    sleep(Duration::from_secs(5)).await;
    for priority in [1, 9, 5] {
        assert_eq!(client.get("q", true).await.unwrap().1.priority, Some(priority));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reject_is_parked_in_a_native_queue_that_lacks_the_exchange_of_its_policy() {
    let (fixture, _) = Fixture::with_queue(&[]).await;
    let admin = fixture.native.admin();
    admin.create_queue("own", QueueSettings::default()).await.unwrap();
    let spec = serde_json::json!({"pattern": "^own$", "definition": {"dead-letter-exchange": "amq.fanout"}});
    let policy = Definition::new("policy", "p", serde_json::from_value(spec).unwrap());
    fixture.gateway.objects().await.apply("amqp", "default", &policy, false).await.unwrap();
    let mut client = fixture.gateway.connect().await;
    fixture.native.send("own", ["alone", "in a transaction"]).await.unwrap();
    client.consume("own").await;
    client.deliveries(2).await;
    client.send(BasicReject { delivery_tag: 1, requeue: false }).await;
    client.call(TxSelect {}).await;
    client.send(BasicReject { delivery_tag: 2, requeue: false }).await;
    client.call(TxCommit {}).await;
    sleep(SWEPT).await;
    assert_eq!(admin.queue_info("own").await.unwrap().parked, 2);
}
