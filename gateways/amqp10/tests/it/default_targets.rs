//! `DLQ` and `ExpiryQueue`.

use std::time::Duration;

use phalanx_amqp10_wire::{Attach, DeliveryState, Header, Map, Message, Source};
use phalanx_client::{Access, AccessAction, Policy, QueueSettings, Quota};
use phalanx_gateway::{AccessKey, Directory, OpenDirectory, Peer, Resource};
use phalanx_gateway_amqp10::Settings;
use phalanx_levels::Feature;
use tokio::time::sleep;

use crate::receiving::bodies;
use crate::support::{Fixture, RawClient, message, receiver, sender};

/// Everything is allowed but to send to `DLQ`.
struct ClosedDlq;

impl Directory for ClosedDlq {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(&self, _: &str, action: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        !(action == AccessAction::Send && matches!(resource, Resource::Name { name: "DLQ", .. }))
    }
}

async fn reject(client: &mut RawClient, queue: &str, body: &str) {
    let link = client.attach(sender(queue)).await.unwrap();
    assert_eq!(client.send(link, &message(body)).await, DeliveryState::Accepted);
    let link = client.attach(receiver(queue)).await.unwrap();
    for received in client.drain(link, 1).await {
        client.settle(&received, DeliveryState::Rejected(None)).await;
    }
    client.idle(Duration::from_secs(3)).await;
}

async fn expire(client: &mut RawClient, queue: &str, body: &str) {
    let link = client.attach(sender(queue)).await.unwrap();
    let header = Some(Header { ttl: Some(500), ..Header::default() });
    assert_eq!(client.send(link, &Message { header, ..message(body) }).await, DeliveryState::Accepted);
    client.idle(Duration::from_secs(3)).await;
}

async fn parked_count(fixture: &Fixture, queue: &str) -> u64 {
    fixture.native.admin().queue_info(queue).await.unwrap().parked
}

#[tokio::test(start_paused = true)]
async fn expired_messages_reach_the_expiry_queue_and_rejected_and_exhausted_ones_the_dlq() {
    for attaches_first in [true, false] {
        let fixture = Fixture::start().await;
        let client = &mut fixture.connect().await;
        if attaches_first {
            for target in ["ExpiryQueue", "DLQ"] {
                client.attach(receiver(target)).await.unwrap();
            }
        }
        expire(client, "jobs", "late").await;
        reject(client, "jobs", "bad").await;
        let link = client.attach(sender("jobs")).await.unwrap();
        client.send(link, &message("failing")).await;
        let jobs = client.attach(receiver("jobs")).await.unwrap();
        while let Some(received) = client.drain(jobs, 1).await.pop() {
            let message_annotations = Map::new();
            let failed = DeliveryState::Modified {
                delivery_failed: true,
                undeliverable_here: false,
                message_annotations,
            };
            client.settle(&received, failed).await;
        }
        client.idle(Duration::from_secs(5)).await;
        for (target, expected) in [("ExpiryQueue", &["late"][..]), ("DLQ", &["bad", "failing"])] {
            let link = client.attach(receiver(target)).await.unwrap();
            client.idle(Duration::from_secs(3)).await;
            let received = client.drain(link, 9).await;
            assert_eq!(bodies(&received), expected);
            let source = received[0].message.message_annotations.get("x-opt-dead-letter-queue");
            assert_eq!(source, Some(&"jobs".into()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_wait_for_a_full_or_deleted_dlq_and_never_go_round() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    let admin = fixture.native.admin();
    reject(client, "jobs", "a").await;
    admin
        .create_queue("DLQ", QueueSettings { length_max: Some(1), ..QueueSettings::default() })
        .await
        .unwrap();
    reject(client, "jobs", "b").await;
    assert_eq!(fixture.take_all("DLQ").await, ["a", "b"]);
    admin.delete_queue("DLQ").await.unwrap();
    reject(client, "jobs", "c").await;
    let link = client.attach(receiver("DLQ")).await.unwrap();
    client.idle(Duration::from_secs(3)).await;
    let received = client.drain(link, 9).await;
    assert_eq!(bodies(&received), ["c"]);
    client.settle(&received[0], DeliveryState::Rejected(None)).await;
    assert_eq!(parked_count(&fixture, "DLQ").await, 1);
    admin.delete_topic("amqp.dead-letters").await.unwrap();
    reject(client, "jobs", "d").await;
    assert_eq!(parked_count(&fixture, "jobs").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_uses_the_targets_once_they_are_set_up() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    client.attach(receiver("DLQ")).await.unwrap();
    let source = Some(Source { capabilities: vec!["topic".into()], ..Source::new("news") });
    let subscriber = client.attach(Attach { source, ..receiver("") }).await.unwrap();
    let link = client.attach(sender("topic://news")).await.unwrap();
    client.send(link, &message("bad")).await;
    let received = client.drain(subscriber, 1).await;
    client.settle(&received[0], DeliveryState::Rejected(None)).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(fixture.take_all("DLQ").await, ["bad"]);
}

#[tokio::test(start_paused = true)]
async fn the_target_of_a_policy_goes_first_in_the_queues_that_it_matches() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    admin.create_queue("failed", QueueSettings::default()).await.unwrap();
    let settings = QueueSettings { dead_letter: Some("failed".into()), ..QueueSettings::default() };
    admin
        .put_policy(Policy { name: "p".into(), pattern: "jobs.#".into(), precedence: 0, settings })
        .await
        .unwrap();
    let client = &mut fixture.connect().await;
    for queue in ["jobs", "other"] {
        reject(client, queue, "bad").await;
        expire(client, queue, "late").await;
    }
    assert_eq!(fixture.take_all("failed").await, ["bad", "late"]);
    for (target, expected) in [("DLQ", "bad"), ("ExpiryQueue", "late")] {
        client.attach(sender(target)).await.unwrap();
        assert_eq!(fixture.take_all(target).await, [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn programs_create_the_targets_with_their_own_settings_and_get_what_has_waited() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    let admin = fixture.native.admin();
    reject(client, "jobs", "bad").await;
    expire(client, "jobs", "late").await;
    for (target, expected) in [("DLQ", "bad"), ("ExpiryQueue", "late")] {
        admin.create_queue(target, QueueSettings::default()).await.unwrap();
        assert_eq!(fixture.take_all(target).await, [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_target_that_is_stored_under_another_name_gets_what_has_waited() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    reject(client, "jobs", "bad").await;
    expire(client, "jobs", "late").await;
    for (alias, queue, expected) in [("DLQ", "DEAD", "bad"), ("ExpiryQueue", "OLD", "late")] {
        fixture.native.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
        fixture.native.records().put("mq.alias", alias, format!("queue:{queue}"), None).await.unwrap();
        sleep(Duration::from_secs(3)).await;
        let link = client.attach(receiver(alias)).await.unwrap();
        client.idle(Duration::from_secs(3)).await;
        assert_eq!(bodies(&client.drain(link, 9).await), [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn expired_messages_that_nobody_reads_are_limited_and_counted() {
    const BACKLOG: &str = "amqp.dead-letters.expired";
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    let admin = fixture.native.admin();
    expire(client, "jobs", "a").await;
    let mut settings = admin.extended().queue_info(BACKLOG).await.unwrap().queue().settings();
    assert_eq!(settings.base.length_max.replace(2), Some(1_000_000));
    admin.extended().update_queue(BACKLOG, settings, None, None).await.unwrap();
    for body in ["b", "c"] {
        expire(client, "jobs", body).await;
    }
    assert_eq!(admin.queue_info(BACKLOG).await.unwrap().dropped_total, 1);
    client.attach(sender("ExpiryQueue")).await.unwrap();
    assert_eq!(fixture.take_all("ExpiryQueue").await, ["b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn without_the_setting_the_level_the_right_or_spare_quota_a_rejected_message_is_parked() {
    let mut settings = Settings::default();
    settings.default_targets = false;
    let with_quota = Fixture::start().await;
    let quota = Quota { queues: 10, ..Quota::default() };
    let access = Access { name: "namespace:default".into(), quota, ..Access::default() };
    with_quota.native.admin().put_access(access, None).await.unwrap();
    for (fixture, caller) in [
        (with_quota, None),
        (Fixture::start_with(settings, OpenDirectory).await, None),
        (Fixture::start_at_level(Feature::LinkQueues.level() - 1).await, None),
        (Fixture::start_with(Settings::default(), ClosedDlq).await, Some("cert:ann".to_owned())),
    ] {
        let peer = Peer { certificate_name: caller, ..Peer::default() };
        let mut client = RawClient::new(fixture.gateway.socket(peer)).open("").await;
        reject(&mut client, "jobs", "bad").await;
        assert_eq!(parked_count(&fixture, "jobs").await, 1);
        // This is also how a consumer of AMQP 0-9-1 rejects.
        fixture.native.send("jobs", ["worse"]).await.unwrap();
        let mut received = fixture.native.receiver("jobs").receive(1, Duration::ZERO).await.unwrap();
        received.remove(0).reject().await.unwrap();
        let is_older = fixture.native.admin().declaration_of("jobs").await.unwrap().1.is_recognised;
        assert_eq!(parked_count(&fixture, "jobs").await, if is_older { 1 } else { 2 });
        assert_eq!(fixture.native.admin().list_queues().await.unwrap().len(), 1);
    }
}
