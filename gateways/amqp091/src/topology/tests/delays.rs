//! A delayed exchange routes when the delay ends.

use std::collections::HashSet;

use phalanx_gateway::{AccessKey, Directory, Features};

use super::*;
use crate::message::AmqpMessage;
use crate::publish::Target;
use crate::topology::delays::copies_of_due;

/// Allows everything except on these queues.
struct Forbidden(&'static [&'static str]);

impl Directory for Forbidden {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(&self, _: &str, _: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        !matches!(resource, Resource::Name { name, .. } if self.0.contains(&name))
    }
}

async fn session_with(fixture: &Fixture, rules: Forbidden) -> Session {
    let topology = Topology::without_maintenance(
        Callers::new(fixture.client.clone(), rules, Features::newest()),
        Vec::new(),
    );
    topology.open(&Caller::proven("user:ann", None), ROOT).await.unwrap()
}

async fn with_queue(arguments: Value) -> Fixture {
    let fixture = Fixture::start().await;
    fixture.exchange("later", "x-delayed-message", json!({"x-delayed-type": "direct"})).await;
    fixture.queue("q", arguments).await;
    fixture.bind("later", "q", "k").await;
    fixture
}

fn delayed(body: &'static str, headers: Value) -> AmqpMessage {
    AmqpMessage {
        exchange: "later".into(),
        routing_key: "k".into(),
        properties: Properties { headers: Some(table(&headers)), ..Properties::default() },
        body: body.into(),
        ..AmqpMessage::default()
    }
}

async fn publish(fixture: &Fixture, mut message: AmqpMessage) {
    let targets = Target::find_all(&fixture.one, &mut message, Instant::now()).await.unwrap();
    let message = message.into_stored(fixture.one.features()).unwrap();
    for target in targets {
        fixture.client.send(&target.queue, [target.copy_of(&message)]).await.unwrap();
    }
}

/// The bodies of all messages that come, one behind the other.
async fn drain(fixture: &Fixture, queue: &str) -> String {
    let mut bodies = String::new();
    while let Some(delivery) = fixture.next(queue).await {
        bodies += str::from_utf8(delivery.body()).unwrap();
        delivery.ack().await.unwrap();
    }
    bodies
}

#[tokio::test(start_paused = true)]
async fn the_queues_and_bindings_at_the_end_of_the_delay_count() {
    let fixture = with_queue(json!({})).await;
    fixture.queue("unbound", json!({})).await;
    fixture.bind("later", "unbound", "k").await;
    publish(&fixture, delayed("a", json!({"x-delay": 5_000, "BCC": ["blind"]}))).await;
    let unroutable = AmqpMessage { routing_key: "blind".into(), ..delayed("b", json!({"x-delay": 6_000})) };
    publish(&fixture, unroutable).await;
    fixture.one.queues().delete("q", false, true).await.unwrap();
    let unbound = Destination::Queue("unbound".into());
    fixture.one.bindings().remove("later", unbound, "k", &FieldTable::default()).await.unwrap();
    for (queue, key) in [("q", "k"), ("new", "blind")] {
        fixture.queue(queue, json!({})).await;
        fixture.bind("later", queue, key).await;
    }
    for (queue, bodies) in [("q", "a"), ("new", "ab"), ("unbound", "")] {
        assert_eq!(drain(&fixture, queue).await, bodies, "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn due_messages_go_behind_the_backlog_in_the_order_of_their_times() {
    let fixture = with_queue(json!({})).await;
    for (body, delay_ms) in [("c", 3_000), ("b", 2_000), ("a", 0)] {
        publish(&fixture, delayed(body, json!({"x-delay": delay_ms}))).await;
    }
    sleep(Duration::from_secs(10)).await;
    assert_eq!(drain(&fixture, "q").await, "abc");
}

#[tokio::test(start_paused = true)]
async fn priority_expiration_and_deduplication_apply_in_the_queue() {
    let fixture = with_queue(json!({"x-max-priority": 5, "x-message-deduplication": true})).await;
    let messages = [("a", 0, "15000"), ("a", 0, "15000"), ("b", 5, "15000"), ("c", 0, "1000")];
    for (body, priority, expiration) in messages {
        let mut message = delayed(body, json!({"x-delay": 20_000, "x-deduplication-header": body}));
        message.properties.priority = Some(priority);
        message.properties.expiration = Some(expiration.into());
        publish(&fixture, message).await;
    }
    sleep(Duration::from_secs(25)).await;
    assert_eq!(drain(&fixture, "q").await, "ba");
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_waits_in_a_delayed_exchange_too() {
    let fixture = with_queue(json!({})).await;
    fixture.queue("k", json!({"x-dead-letter-exchange": "later"})).await;
    publish(&fixture, AmqpMessage { exchange: String::new(), ..delayed("a", json!({"x-delay": 8_000})) })
        .await;
    fixture.next("k").await.unwrap().reject().await.unwrap();
    sleep(Duration::from_secs(3)).await;
    fixture.queue("new", json!({})).await;
    fixture.bind("later", "new", "k").await;
    assert_eq!([drain(&fixture, "new").await, drain(&fixture, "q").await], ["a", "a"]);
}

#[tokio::test(start_paused = true)]
async fn the_next_gateway_knows_which_targets_have_a_message_that_waits_for_another() {
    let fixture = with_queue(json!({"x-max-length": 1, "x-overflow": "reject-publish"})).await;
    fixture.client.send("q", ["a"]).await.unwrap();
    fixture.queue("other", json!({})).await;
    fixture.bind("later", "other", "k").await;
    publish(&fixture, delayed("b", json!({"x-delay": 1_000}))).await;
    sleep(Duration::from_secs(400)).await;
    for gateway in &fixture.gateways {
        gateway.stop().await;
    }
    fixture.next("q").await.unwrap().ack().await.unwrap();
    let callers = Callers::new(fixture.client.clone(), OpenDirectory, Features::newest());
    let memory = RelayMemory::new(phalanx_gateway::MemoryShare::default().pool("moves", None));
    let _next = Topology::start(callers, Vec::new(), memory, CancellationToken::new());
    sleep(Duration::from_secs(120)).await;
    assert_eq!([drain(&fixture, "q").await, drain(&fixture, "other").await], ["b", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_has_waited_long_stops_published_and_due_duplicates_but_no_dead_letter() {
    let fixture = with_queue(json!({"x-message-deduplication": true})).await;
    fixture.queue("k", json!({"x-dead-letter-exchange": "later"})).await;
    let job = |body| delayed(body, json!({"x-deduplication-header": "job"}));
    publish(&fixture, job("a")).await;
    sleep(Duration::from_secs(400)).await;
    publish(&fixture, job("b")).await;
    publish(&fixture, delayed("c", json!({"x-deduplication-header": "job", "x-delay": 1_000}))).await;
    publish(&fixture, AmqpMessage { exchange: String::new(), ..job("d") }).await;
    fixture.next("k").await.unwrap().reject().await.unwrap();
    sleep(SWEPT).await;
    assert_eq!(drain(&fixture, "q").await, "ad");
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_at_the_end_of_its_delay_is_a_dead_letter() {
    let fixture = with_queue(json!({"x-message-deduplication": true, "x-dead-letter-exchange": ""})).await;
    fixture.queue("k", json!({})).await;
    for (body, id, delay_ms) in [("a", "1", 1_000), ("b", "1", 1_100), ("c", "2", 1_200), ("d", "1", 1_300)] {
        publish(&fixture, delayed(body, json!({"x-deduplication-header": id, "x-delay": delay_ms}))).await;
    }
    sleep(SWEPT).await;
    assert_eq!([drain(&fixture, "k").await, drain(&fixture, "q").await], ["bd", "ac"]);
}

#[tokio::test(start_paused = true)]
async fn a_due_message_waits_for_room() {
    let fixture = with_queue(json!({"x-max-length": 1, "x-overflow": "reject-publish"})).await;
    publish(&fixture, delayed("b", json!({"x-delay": 1_000}))).await;
    publish(&fixture, delayed("a", json!({}))).await;
    // A dead letter would have been parked by then.
    sleep(Duration::from_secs(300)).await;
    fixture.next("q").await.unwrap().ack().await.unwrap();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(drain(&fixture, "q").await, "b");
}

#[tokio::test(start_paused = true)]
async fn rights_are_checked_at_the_publish_and_again_for_queues_that_are_bound_later() {
    let fixture = with_queue(json!({})).await;
    let before = session_with(&fixture, Forbidden(&[])).await;
    let after = session_with(&fixture, Forbidden(&["q", "secret"])).await;
    let mut message = delayed("a", json!({"x-delay": 1_000}));
    assert!(Target::find_all(&after, &mut message, Instant::now()).await.is_err());
    let targets = Target::find_all(&before, &mut message, Instant::now()).await.unwrap();
    let waiting = targets[0].copy_of(&message.into_stored(before.features()).unwrap());
    for queue in ["new", "secret"] {
        fixture.queue(queue, json!({})).await;
        fixture.bind("later", queue, "k").await;
    }
    after.host.records.sync().await.unwrap();
    let (copies, refusal) = copies_of_due(&after.host, &waiting, &mut HashSet::new()).await.unwrap();
    assert_eq!(Vec::from_iter(copies.iter().map(|copy| &*copy.queue)), ["new", "q"]);
    assert!(refusal.unwrap().to_string().contains("'secret'"));
}
