//! Links that read a stream.

use std::time::Duration;

use phalanx_amqp10_wire::{Attach, DeliveryState, Described, Map, Value};
use phalanx_gateway_testkit::amqp10::{Received, message, receiver, sender};

use super::Scenario;

fn filtered(address: &str, descriptor: &'static str, value: &str) -> Attach {
    let mut attach = receiver(address);
    let described = Described { descriptor: Value::symbol(descriptor), value: value.into() };
    attach
        .source
        .as_mut()
        .unwrap()
        .filter
        .push(Value::symbol("filter"), Value::Described(Box::new(described)));
    attach
}

fn offsets(received: &[Received]) -> Vec<i64> {
    let offset = |one: &Received| one.message.message_annotations.get("x-stream-offset")?.as_i64();
    received.iter().map(|one| offset(one).unwrap()).collect()
}

async fn with_stream() -> Scenario {
    let mut test = Scenario::start().await;
    test.declare("/queues/s", Map::new().with("x-queue-type", "stream")).await;
    let link = test.client.attach(sender("s")).await.unwrap();
    for body in ["a", "b", "c"] {
        assert_eq!(test.client.send(link, &message(body)).await, DeliveryState::Accepted);
    }
    test
}

#[tokio::test(start_paused = true)]
async fn a_link_reads_by_its_credit_and_ends_with_its_stream() {
    for address in ["/queues/s", "s"] {
        let mut test = with_stream().await;
        let client = &mut test.client;
        let link = client.attach(filtered(address, "rabbitmq:stream-offset-spec", "first")).await.unwrap();
        let first = client.drain(link, 1).await;
        assert_eq!(offsets(&first), [0]);
        client.settle(&first[0], DeliveryState::Released).await;
        client.idle(Duration::from_secs(3)).await;
        assert_eq!(offsets(&client.drain(link, 9).await), [1, 2]);
        test.manage("DELETE", "/queues/s", Map::new()).await;
        let error = test.client.detached(link).await.unwrap();
        assert_eq!(error.condition, "amqp:resource-deleted");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_brings_what_was_confirmed_after_the_reader_had_fetched() {
    let mut test = with_stream().await;
    let client = &mut test.client;
    let link = client.attach(filtered("/queues/s", "rabbitmq:stream-offset-spec", "first")).await.unwrap();
    assert_eq!(offsets(&client.drain(link, 1).await), [0]);
    let sending = client.attach(sender("/queues/s")).await.unwrap();
    assert_eq!(client.send(sending, &message("d")).await, DeliveryState::Accepted);
    assert_eq!(offsets(&client.drain(link, 9).await), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_filter_that_would_have_no_effect_is_refused() {
    let mut test = with_stream().await;
    for (attach, condition) in [
        (filtered("/queues/work", "rabbitmq:stream-offset-spec", "first"), "amqp:not-implemented"),
        (filtered("missing", "rabbitmq:stream-offset-spec", "first"), "amqp:not-implemented"),
        (filtered("/queues/s", "apache.org:selector-filter:string", "a = 1"), "amqp:not-implemented"),
        (filtered("/queues/s", "amqp:sql-filter", "a = 1"), "amqp:not-implemented"),
        (filtered("/queues/s", "rabbitmq:stream-offset-spec", "soon"), "amqp:invalid-field"),
    ] {
        assert_eq!(test.client.attach(attach).await.unwrap_err().condition, condition);
    }
}
