//! Dead-letter exchanges.

use phalanx_client::QueueSettings;

use super::*;
use crate::message::AmqpMessage;

/// Arguments of a queue whose messages expire at once, and then go to another one.
pub(super) fn expiring_to(queue: &str) -> Value {
    json!({"x-message-ttl": 10, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue})
}

#[tokio::test(start_paused = true)]
async fn a_retry_loop_counts_each_death_for_as_long_as_the_consumer_rejects() {
    let fixture = Fixture::start().await;
    fixture.queue("work", json!({"x-dead-letter-exchange": "amq.direct"})).await;
    fixture.queue("wait", expiring_to("work")).await;
    fixture.bind("amq.direct", "wait", "work").await;
    fixture.client.send("work", ["job"]).await.unwrap();
    for _ in 0..25 {
        fixture.next("work").await.unwrap().reject().await.unwrap();
    }
    let message = AmqpMessage::from_message(fixture.next("work").await.unwrap().message().clone(), "work");
    let mut headers = json!(arguments::from_table(&message.properties.headers.unwrap()));
    for death in headers["x-death"].as_array_mut().unwrap() {
        assert!(death.as_object_mut().unwrap().remove("time").unwrap().is_u64());
    }
    let death = |queue, reason, exchange| {
        let keys = ["work"];
        json!({"count": 25, "queue": queue, "reason": reason, "exchange": exchange, "routing-keys": keys})
    };
    let expected = json!({
        "x-death": [death("wait", "expired", "amq.direct"), death("work", "rejected", "")],
        "x-first-death-queue": "work", "x-first-death-reason": "rejected", "x-first-death-exchange": "",
        "x-last-death-queue": "wait", "x-last-death-reason": "expired", "x-last-death-exchange": "amq.direct",
    });
    assert_eq!(headers, expected);
}

#[tokio::test(start_paused = true)]
async fn a_long_chain_keeps_order_and_a_cycle_without_a_reject_ends() {
    let fixture = Fixture::start().await;
    for level in 1..=28 {
        fixture.queue(&level.to_string(), expiring_to(&(level - 1).to_string())).await;
    }
    fixture.queue("0", json!({})).await;
    fixture.queue("loop", expiring_to("loop")).await;
    fixture.client.send("loop", ["round"]).await.unwrap();
    fixture.client.send("28", ["a", "b", "c"]).await.unwrap();
    for body in ["a", "b", "c"] {
        assert_eq!(fixture.next("0").await.unwrap().body(), body);
    }
    assert!(fixture.next("0").await.is_none());
    assert_eq!(fixture.client.admin().queue_info("loop").await.unwrap().sent_total, 1);
}

#[tokio::test(start_paused = true)]
async fn each_target_gets_one_copy_although_one_was_full_and_the_source_was_replaced() {
    // One transaction has room for the first number of targets, but not for the second.
    for count in [2, 70] {
        let fixture = Fixture::start().await;
        fixture.queue("source", json!({"x-dead-letter-exchange": "amq.fanout"})).await;
        fixture.queue("full", json!({"x-max-length": 1, "x-overflow": "reject-publish"})).await;
        fixture.bind("amq.fanout", "full", "").await;
        let others: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        for name in &others {
            fixture.queue(name, json!({})).await;
            fixture.bind("amq.fanout", name, "").await;
        }
        fixture.client.send("full", ["first"]).await.unwrap();
        fixture.client.send("source", ["dead"]).await.unwrap();
        fixture.next("source").await.unwrap().reject().await.unwrap();
        fixture.one.queues().delete("source", false, false).await.unwrap();
        fixture.queue("source", json!({"x-dead-letter-exchange": "another"})).await;
        fixture.one.queues().delete("source", false, false).await.unwrap();
        sleep(SWEPT).await;
        fixture.next("full").await.unwrap().ack().await.unwrap();
        sleep(2 * SWEPT).await;
        assert_eq!(fixture.next("full").await.unwrap().body(), "dead");
        for name in &others {
            assert_eq!(fixture.one.queues().check(name).await.unwrap().messages, 1);
        }
        assert_eq!(fixture.record_count().await, count + 1, "only the bindings are left");
    }
}

#[tokio::test(start_paused = true)]
async fn at_least_once_keeps_a_dead_letter_until_it_has_a_target() {
    let fixture = Fixture::start().await;
    for strategy in ["at-least-once", "at-most-once"] {
        let arguments = json!({
            "x-queue-type": "quorum",
            "x-overflow": "reject-publish",
            "x-dead-letter-strategy": strategy,
            "x-dead-letter-exchange": "later",
        });
        fixture.queue(strategy, arguments).await;
        fixture.client.send(strategy, [strategy]).await.unwrap();
        fixture.next(strategy).await.unwrap().reject().await.unwrap();
    }
    sleep(SWEPT).await;
    fixture.exchange("later", "fanout", json!({})).await;
    // Long enough for its attempts to be renewed.
    sleep(12 * SWEPT).await;
    fixture.queue("dead", json!({})).await;
    fixture.bind("later", "dead", "").await;
    sleep(SWEPT).await;
    assert_eq!(fixture.one.queues().check("dead").await.unwrap().messages, 1);
    let letter = AmqpMessage::from_message(fixture.next("dead").await.unwrap().message().clone(), "dead");
    assert_eq!(letter.body, "at-least-once");
    assert_eq!(arguments::from_table(&letter.properties.headers.unwrap())["x-death"][0]["count"], 1);
}

#[tokio::test(start_paused = true)]
async fn at_least_once_keeps_a_dead_letter_whose_target_has_just_gone() {
    let fixture = Fixture::start().await;
    let mut arguments = expiring_to("dead");
    arguments["x-queue-type"] = "quorum".into();
    arguments["x-overflow"] = "reject-publish".into();
    arguments["x-dead-letter-strategy"] = "at-least-once".into();
    fixture.queue("pay", arguments).await;
    fixture.queue("dead", json!({})).await;
    fixture.client.send("pay", ["first"]).await.unwrap();
    fixture.next("dead").await.unwrap().ack().await.unwrap();
    // The gateway still has it in its cache.
    fixture.client.admin().delete_queue("dead").await.unwrap();
    fixture.client.send("pay", ["second"]).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    fixture.queue("dead", json!({})).await;
    sleep(SWEPT).await;
    assert_eq!(fixture.next("dead").await.unwrap().body(), "second");
}

#[tokio::test(start_paused = true)]
async fn only_at_least_once_outlives_a_full_target_on_another_shard() {
    for (strategy, expected) in [("at-least-once", 1), ("at-most-once", 0)] {
        let fixture = Fixture::on(MemoryBroker::start_with_two_shards().await.unwrap()).await;
        let admin = fixture.client.admin();
        let mut arguments = expiring_to("dead");
        arguments["x-queue-type"] = "quorum".into();
        arguments["x-overflow"] = "reject-publish".into();
        arguments["x-dead-letter-strategy"] = strategy.into();
        fixture.queue("pay", arguments).await;
        fixture.queue("dead", json!({"x-max-length": 1, "x-overflow": "reject-publish"})).await;
        let transit = admin.queue_info("pay").await.unwrap().queue.settings.dead_letter.unwrap();
        let shard = admin.queue_info(&transit).await.unwrap().queue.shard;
        admin.move_queue("dead", shard % 2 + 1).await.unwrap();
        for queue in ["dead", "pay"] {
            fixture.client.send(queue, [queue]).await.unwrap();
        }
        sleep(Duration::from_secs(5)).await;
        fixture.one.queues().delete("dead", false, false).await.unwrap();
        fixture.queue("dead", json!({})).await;
        sleep(SWEPT).await;
        assert_eq!(admin.queue_info("dead").await.unwrap().ready, expected, "{strategy}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_waits_for_dead_letters_spares_the_next_queue_of_that_name() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    let full = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    admin.create_queue("full", full).await.unwrap();
    let source = QueueSettings { dead_letter: Some("full".into()), ..QueueSettings::default() };
    admin.create_queue("source", source).await.unwrap();
    for queue in ["full", "source"] {
        fixture.client.send(queue, ["old"]).await.unwrap();
    }
    fixture.next("source").await.unwrap().reject().await.unwrap();
    let replace = async {
        sleep(Duration::from_millis(2_500)).await;
        admin.delete_queue("source").await.expect("the other deletion still waits");
        admin.create_queue("source", QueueSettings::default()).await.unwrap();
        fixture.client.send("source", ["new"]).await.unwrap();
    };
    let (deleted, ()) = tokio::join!(fixture.one.queues().delete("source", false, false), replace);
    assert_eq!(deleted, Ok(0));
    assert_eq!(fixture.next("source").await.unwrap().body(), "new");
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_arrives_although_its_gateway_died_while_renewing_it() {
    let fixture = Fixture::start().await;
    fixture.queue("source", expiring_to("dead")).await;
    fixture.queue("dead", json!({})).await;
    let source = fixture.client.admin().queue_info("source").await.unwrap().queue;
    let transit = source.settings.dead_letter.unwrap();
    let mut dying = fixture.client.consumer(&transit).priority(1).open().await.unwrap();
    fixture.client.send("source", ["letter"]).await.unwrap();
    dying.next().await.unwrap().unwrap().defer().await.unwrap();
    dying.close().await.unwrap();
    sleep(SWEPT).await;
    assert_eq!(fixture.one.queues().check("dead").await.unwrap().messages, 1);
}

#[tokio::test(start_paused = true)]
async fn at_least_once_outwaits_a_full_target_and_the_others_get_one_copy() {
    let fixture = Fixture::start().await;
    let arguments = json!({
        "x-queue-type": "quorum",
        "x-overflow": "reject-publish",
        "x-dead-letter-strategy": "at-least-once",
        "x-dead-letter-exchange": "amq.fanout",
    });
    fixture.queue("pay", arguments).await;
    fixture.queue("full", json!({"x-max-length": 1, "x-overflow": "reject-publish"})).await;
    fixture.queue("other", json!({})).await;
    fixture.client.send("full", ["first"]).await.unwrap();
    fixture.client.send("pay", ["dead"]).await.unwrap();
    fixture.next("pay").await.unwrap().reject().await.unwrap();
    // A letter that has waited goes without a transaction, whose outbox could wait in its place.
    sleep(Duration::from_secs(1)).await;
    fixture.bind("amq.fanout", "full", "").await;
    fixture.bind("amq.fanout", "other", "").await;
    sleep(8 * SWEPT).await;
    fixture.next("full").await.unwrap().ack().await.unwrap();
    sleep(SWEPT).await;
    assert_eq!(fixture.next("full").await.unwrap().body(), "dead");
    assert_eq!(fixture.one.queues().check("other").await.unwrap().messages, 1);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_queue_outlasts_its_gateway_until_its_dead_letters_have_left() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    fixture.queue("dead", json!({})).await;
    declare(&fixture.other, "again", "exclusive", expiring_to("dead")).await.unwrap();
    // This one gets its dead-letter exchange later.
    declare(&fixture.other, "brief", "exclusive", json!({"x-message-ttl": 10})).await.unwrap();
    let definition = json!({"dead-letter-exchange": "", "dead-letter-routing-key": "dead"});
    let policy = records::Policy {
        name: "p".into(),
        is_operator: false,
        pattern: "brief".into(),
        apply_to: "all".into(),
        priority: 0,
        definition: serde_json::from_value(definition).unwrap(),
        set_at_level: None,
    };
    fixture.one.policies().put(policy).await.unwrap();
    fixture.one.policies().apply().await.unwrap();
    let transit = admin.queue_info("brief").await.unwrap().queue.settings.dead_letter.unwrap();
    let open = admin.queue_info(&transit).await.unwrap().queue.settings;
    admin.update_queue(&transit, QueueSettings { length_max: Some(1), ..open.clone() }, None).await.unwrap();
    fixture.client.send(&transit, ["in the way"]).await.unwrap();
    fixture.client.send("brief", ["letter"]).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    fixture.gateways[1].stop().await;
    declare(&fixture.one, "again", "exclusive", expiring_to("dead")).await.unwrap();
    sleep(SWEPT).await;
    admin.update_queue(&transit, open, None).await.unwrap();
    sleep(SWEPT).await;
    assert_eq!(fixture.next("dead").await.unwrap().body(), "letter");
    assert!(admin.queue_info("brief").await.unwrap_err().is_queue_missing());
    fixture.one.queues().check("again").await.expect("its gateway lives");
}

#[tokio::test(start_paused = true)]
async fn a_letter_for_a_queue_that_has_just_gone_reaches_the_alternate_exchange_beside_other_targets() {
    let fixture = Fixture::start().await;
    fixture.queue("work", json!({"x-dead-letter-exchange": "amq.direct"})).await;
    fixture.exchange("x", "direct", json!({"alternate-exchange": "amq.fanout"})).await;
    fixture.link("amq.direct", "x", "work").await;
    for (source, queue) in [("amq.direct", "audit"), ("amq.fanout", "rest"), ("x", "deleted")] {
        fixture.queue(queue, json!({})).await;
        fixture.bind(source, queue, "work").await;
    }
    fixture.client.send("work", ["a", "b"]).await.unwrap();
    fixture.next("work").await.unwrap().reject().await.unwrap();
    assert_eq!(fixture.next("deleted").await.unwrap().body(), "a");
    fixture.client.admin().delete_queue("deleted").await.unwrap();
    fixture.next("work").await.unwrap().reject().await.unwrap();
    assert_eq!(fixture.next("rest").await.unwrap().body(), "b");
    assert_eq!(fixture.client.admin().queue_info("audit").await.unwrap().sent_total, 2);
}

#[tokio::test(start_paused = true)]
async fn a_target_recognises_an_at_most_once_dead_letter_after_a_long_interruption() {
    let fixture = Fixture::start().await;
    fixture.queue("source", json!({"x-queue-type": "quorum", "x-dead-letter-exchange": "amq.fanout"})).await;
    // They are too many for a transaction, so the copies are sent before the letter is acknowledged.
    for name in (0..70).map(|number| number.to_string()) {
        fixture.queue(&name, json!({})).await;
        fixture.bind("amq.fanout", &name, "").await;
    }
    fixture.client.send("source", ["dead"]).await.unwrap();
    fixture.next("source").await.unwrap().reject().await.unwrap();
    let delivery = fixture.next("0").await.unwrap();
    let copy = delivery.message().clone();
    delivery.ack().await.unwrap();
    sleep(Duration::from_secs(400)).await;
    // The next gateway sends this if the letter was not acknowledged.
    assert!(fixture.client.send("0", [copy]).await.unwrap()[0].duplicate);
}
