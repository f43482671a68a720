//! Receivers at RabbitMQ's addresses: delayed retry, direct reply-to and outages.

use std::time::{Duration, SystemTime};

use phalanx_amqp10_wire::{Attach, DeliveryState, Frame, Map, SenderSettleMode, Source, Value};
use phalanx_client::unix_ms;
use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_testkit::amqp10::{message, receiver};
use tokio::time::{Instant, timeout};

use crate::rabbitmq_addresses::Scenario;

/// `/queues/q` has one message, and delays its retries by 4 s for each failure. It allows two.
async fn with_delayed_retry() -> Scenario {
    let mut test = Scenario::start().await;
    let arguments = Map::new()
        .with("x-queue-type", "quorum")
        .with("x-delivery-limit", 2_i64)
        .with("x-delayed-retry-type", "all")
        .with("x-delayed-retry-min", 4_000_i64)
        .with("x-delayed-retry-max", 60_000_i64);
    test.declare("/queues/q", arguments).await;
    test.send("/queues/q", &message("m"), None).await;
    test
}

fn failed(message_annotations: Map) -> DeliveryState {
    DeliveryState::Modified { delivery_failed: true, undeliverable_here: false, message_annotations }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_retry_grows_only_with_failures_and_the_annotation_counts_all_returns() {
    let mut test = with_delayed_retry().await;
    let mut held = test.receive("/queues/q").await;
    let steps = [
        (Some(DeliveryState::Released), 4),
        (Some(failed(Map::new())), 4),
        (Some(failed(Map::new())), 8),
        (None, 8),
        (Some(DeliveryState::Released), 8),
    ];
    for (count, (outcome, delay_secs)) in (1..).zip(steps) {
        let returned_at = Instant::now();
        if let Some(outcome) = outcome {
            test.client.settle(&held, outcome).await;
        }
        test.client.detach(held.link).await;
        held = test.receive("/queues/q").await;
        assert!(returned_at.elapsed().as_secs().abs_diff(delay_secs) <= 1, "return {count}");
        assert_eq!(held.message.message_annotations.get("x-acquired-count"), Some(&Value::Long(count)));
    }
    assert_eq!(held.message.message_annotations.get("x-delivery-count"), Some(&Value::Long(2)));
}

#[tokio::test(start_paused = true)]
async fn a_return_with_a_delivery_time_does_not_count_towards_the_delivery_limit() {
    let mut test = Scenario::start().await;
    test.declare("/queues/q", Map::new().with("x-queue-type", "quorum").with("x-delivery-limit", 0_i64))
        .await;
    test.send("/queues/q", &message("m"), None).await;
    let held = test.receive("/queues/q").await;
    let due_ms = unix_ms(SystemTime::now()) + 5_000;
    let message_annotations = Map::new().with(Value::symbol("x-opt-delivery-time"), due_ms);
    let outcome =
        DeliveryState::Modified { delivery_failed: false, undeliverable_here: false, message_annotations };
    test.client.settle(&held, outcome).await;
    test.client.detach(held.link).await;
    let again = test.receive("/queues/q").await;
    assert_eq!(again.message.message_annotations.get("x-acquired-count"), Some(&Value::Long(1)));
}

#[tokio::test(start_paused = true)]
async fn the_delivery_time_of_an_outcome_goes_before_the_delay_of_the_queue() {
    let mut test = with_delayed_retry().await;
    let held = test.receive("/queues/q").await;
    let due_ms = unix_ms(SystemTime::now()) + 3_600_000;
    test.client.settle(&held, failed(Map::new().with(Value::symbol("x-opt-delivery-time"), due_ms))).await;
    test.client.idle(Duration::from_secs(30)).await;
    test.send("/queues/q", &message("next"), None).await;
    assert_eq!(test.receive("/queues/q").await.message.body, message("next").body);
}

#[tokio::test(start_paused = true)]
async fn a_reply_is_direct_only_with_the_setting_and_waits_for_the_credit_of_its_requester() {
    for is_direct in [false, true] {
        let mut settings = Settings::default();
        settings.amqp10_direct_reply_to = is_direct;
        let mut test = Scenario::with_settings(settings).await;
        let capabilities = vec!["rabbitmq:volatile-queue".into()];
        let source = Some(Source { dynamic: true, capabilities, ..Source::default() });
        let attach = Attach { source, snd_settle_mode: SenderSettleMode::Settled, ..receiver("") };
        let link = test.client.begin_attach(attach).await;
        let attached = test.client.attached(link).await.unwrap();
        let address = attached.source_address().unwrap();
        assert_eq!(address.starts_with("/queues/amq.rabbitmq.reply-to."), is_direct, "{address}");
        assert_eq!(test.send(address, &message("reply"), None).await, DeliveryState::Accepted);
        test.client.flow(link, 1, false).await;
        assert_eq!(test.client.receive(link).await.message.body, message("reply").body);
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_attaches_during_an_outage_waits_for_its_end() {
    let mut test = Scenario::start().await;
    test.send("/queues/work", &message("m"), None).await;
    let Scenario { mut client, _running: (mut broker, _gateways), .. } = test;
    broker.crash().await;
    let link = client.begin_attach(receiver("/queues/work")).await;
    client.idle(Duration::from_secs(200)).await;
    broker.restart().await.unwrap();
    client.attached(link).await.unwrap();
    client.flow(link, 1, false).await;
    assert_eq!(client.receive(link).await.message.body, message("m").body);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_stalls_at_its_limit_loses_its_connection_and_no_message() {
    let Scenario { mut client, _running: (broker, _gateways), .. } = Scenario::start().await;
    let native = broker.client().await.unwrap();
    for _ in 0..66 {
        native.send("copy", ["m"; 1_000]).await.unwrap();
    }
    let link = client.attach(receiver("/queues/copy")).await.unwrap();
    client.flow(link, 70_000, false).await;
    for _ in 0..65_536 {
        client.receive(link).await;
    }
    let deadline = Instant::now() + Duration::from_secs(25 * 60);
    let error = loop {
        if let Ok(error) = timeout(Duration::from_secs(1), client.closed()).await {
            break error.unwrap();
        }
        assert!(Instant::now() < deadline, "the connection stays open");
        client.write(Frame::default()).await;
    };
    assert_eq!(error.condition.to_string(), "amqp:connection:forced");
    assert!(format!("{error:?}").contains("limit of 65536"), "{error:?}");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(native.admin().queue_info("copy").await.unwrap().ready, 66_000);
}
