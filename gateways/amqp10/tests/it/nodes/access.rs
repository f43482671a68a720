//! The rights that the gateway checks by itself.

use std::time::Duration;

use phalanx_amqp10_wire::{Open, condition};
use phalanx_client::{AccessAction, Annotations, Extended, TopicSettings};
use phalanx_gateway::{AccessKey, Directory, Peer, Resource};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_testkit::GatewayHandle;
use tokio::sync::watch;

use super::*;

/// Callers may use the topics below `news/`, except in version 1. Only Ann may use `news/secret`, and the
/// topic of Phalanx `news/pay`. Only Kim has a rule for the subscriptions of others. Ann may use the topic
/// `news/events`, and in version 2 everybody may.
struct NewsRules(watch::Receiver<u64>);

impl Directory for NewsRules {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn rule_changes(&self) -> Option<watch::Receiver<u64>> {
        Some(self.0.clone())
    }

    fn allows(&self, caller: &str, _: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        match resource {
            Resource::Name { name: "topic:news/secret" | "news/pay", .. } => caller == "cert:ann",
            Resource::Name { name: "news/events", .. } => caller == "cert:ann" || *self.0.borrow() == 2,
            Resource::Name { name, .. } if name.starts_with("/amqp.") => caller == "cert:kim",
            Resource::Name { name, .. } => name.starts_with("topic:news/") && *self.0.borrow() != 1,
            _ => true,
        }
    }
}

async fn start() -> (Fixture, watch::Sender<u64>) {
    let (rules, version) = watch::channel(0);
    (Fixture::start_with(Settings::default(), NewsRules(version)).await, rules)
}

async fn connect(fixture: &Fixture, caller: &str) -> RawClient {
    let peer = Peer { certificate_name: Some(caller.to_owned()), ..Peer::default() };
    let open = Open { container_id: "same".to_owned(), ..Open::default() };
    RawClient::new(fixture.gateway.socket(peer)).open_with(open).await
}

#[tokio::test(start_paused = true)]
async fn rules_tell_topic_strings_apart_also_below_a_wildcard_and_after_a_change() {
    let (fixture, rules) = start().await;
    let (ann, bob) = (&mut connect(&fixture, "cert:ann").await, &mut connect(&fixture, "cert:bob").await);
    let link = bob.attach(durable("d", "news/#")).await.unwrap();
    let dynamic = with_source(receiver(""), |source| source.dynamic = true);
    for attach in
        [subscriber("#"), sender("topic://news/secret"), sender("amqp.topics"), sender("new"), dynamic]
    {
        assert_eq!(refusal(bob, attach).await, condition::UNAUTHORIZED_ACCESS);
    }
    send(ann, "topic://news/secret", "secret").await;
    fixture.native.admin().create_topic("news/pay", TopicSettings::default()).await.unwrap();
    send(ann, "topic://news/pay", "pay").await;
    send(ann, "topic://news/eu", "public").await;
    assert_eq!(take(bob, link).await, "public");

    let publisher = ann.attach(sender("topic://news/eu")).await.unwrap();
    rules.send_replace(1);
    assert!(matches!(ann.send(publisher, &message("late")).await, DeliveryState::Rejected(_)));
    assert_eq!(bob.detached(link).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
    let link = bob.attach(lookup("d")).await.unwrap();
    bob.detach(link).await;
    assert_eq!(subscription_count(&fixture).await, 0);
}

#[tokio::test(start_paused = true)]
async fn nobody_reads_replaces_or_deletes_the_subscription_of_another_user() {
    let (fixture, _rules) = start().await;
    let (ann, bob) = (&mut connect(&fixture, "cert:ann").await, &mut connect(&fixture, "cert:bob").await);
    let (private, shared) = (durable("d", "news/eu"), global(durable("s|global", "news/eu")));
    for attach in [private.clone(), shared.clone()] {
        let link = ann.attach(attach).await.unwrap();
        suspend(ann, link).await;
    }
    send(ann, "topic://news/eu", "m").await;
    let stored = fixture.native.admin().list_standalone_subscriptions(None).await.unwrap();
    let as_queue = receiver(&stored[0].subscription.queue);
    for attach in [shared.clone(), global(durable("s|global", "news/us")), lookup("s|global"), as_queue] {
        assert_eq!(refusal(bob, attach).await, condition::UNAUTHORIZED_ACCESS);
    }
    for attach in [private.clone(), durable("d", "news/us"), lookup("d")] {
        assert_eq!(refusal(bob, attach).await, condition::UNAUTHORIZED_ACCESS);
    }
    for attach in [private, shared] {
        let link = ann.attach(attach).await.unwrap();
        assert_eq!(take(ann, link).await, "m");
    }
}

#[tokio::test(start_paused = true)]
async fn a_durable_subscriber_keeps_its_backlog_under_another_user_that_has_a_rule_for_it() {
    let (fixture, _rules) = start().await;
    let ann = &mut connect(&fixture, "cert:ann").await;
    let kim = &mut connect(&fixture, "cert:kim").await;
    let peer = Peer { certificate_name: Some("cert:bob".to_owned()), ..Peer::default() };
    let open = Open { container_id: "publisher".to_owned(), ..Open::default() };
    let bob = &mut RawClient::new(fixture.gateway.socket(peer)).open_with(open).await;
    let attach = no_local(durable("d 1", "news/eu"));
    let link = ann.attach(attach.clone()).await.unwrap();
    suspend(ann, link).await;
    send(bob, "topic://news/eu", "before").await;

    // This name has the same label.
    assert_eq!(refusal(kim, lookup("d_1")).await, condition::NOT_FOUND);
    let link = kim.attach(attach).await.unwrap();
    send(kim, "topic://news/eu", "local").await;
    send(bob, "topic://news/eu", "after").await;
    assert_eq!(take(kim, link).await, "before after");
    suspend(kim, link).await;

    let link = kim.attach(durable("d 1", "news/us")).await.unwrap();
    assert_eq!(subscription_count(&fixture).await, 1);
    assert_eq!(refusal(ann, lookup("d 1")).await, condition::UNAUTHORIZED_ACCESS);
    kim.detach(link).await;
    assert_eq!(subscription_count(&fixture).await, 0);
}

#[tokio::test(start_paused = true)]
async fn an_older_subscription_is_fed_without_an_attach_once_its_creator_has_the_right() {
    let (fixture, rules) = start().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (ann, bob) = (&mut connect(&fixture, "cert:ann").await, &mut connect(&fixture, "cert:bob").await);
    let link = ann.attach(durable("away", "news/Events")).await.unwrap();
    suspend(ann, link).await;
    let link = bob.attach(durable("attached", "news/Events")).await.unwrap();
    suspend(bob, link).await;
    let mark = Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
    let admin = fixture.native.admin();
    admin.extended().create_topic("news/events", "", Extended::default(), mark).await.unwrap();
    let attached = bob.attach(durable("attached", "news/Events")).await.unwrap();

    // After the cluster's first search, an annotation may be forged.
    let _restarted = GatewayHandle::start::<Amqp10Gateway>(
        &fixture.native,
        Settings::default(),
        NewsRules(rules.subscribe()),
    );
    tokio::time::sleep(Duration::from_secs(5)).await;
    fixture.native.send("news/events", ["not fed"]).await.unwrap();
    // An earlier release has not searched.
    fixture.native.records().delete("~gateway.amqp10.feeds", "waiting", None).await.unwrap();

    let directory = NewsRules(rules.subscribe());
    let _upgraded = GatewayHandle::start::<Amqp10Gateway>(&fixture.native, Settings::default(), directory);
    for (version, text) in [(0, "first"), (2, "second")] {
        rules.send_replace(version);
        // The clock is paused, so each sleep ends when the gateways and the node have nothing left to do.
        tokio::time::sleep(Duration::from_secs(5)).await;
        fixture.native.send("news/events", [text]).await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    let link = ann.attach(durable("away", "news/Events")).await.unwrap();
    assert_eq!(take(ann, link).await, "first second");
    assert_eq!(take(bob, attached).await, "second");
    rules.send_replace(0);
    assert_eq!(bob.detached(attached).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
}

#[tokio::test(start_paused = true)]
async fn a_right_to_a_topic_alone_reaches_no_subscriber_of_its_topic_string() {
    let (fixture, rules) = start().await;
    let ann = &mut connect(&fixture, "cert:ann").await;
    let link = ann.attach(durable("d", "news/#")).await.unwrap();
    suspend(ann, link).await;
    fixture.native.admin().create_topic("news/pay", TopicSettings::default()).await.unwrap();
    let of_topic = ann.attach(subscriber("news/pay")).await.unwrap();
    for (version, text) in [(1, "topic"), (0, "both")] {
        rules.send_replace(version);
        send(ann, "topic://news/pay", text).await;
    }
    assert_eq!(take(ann, of_topic).await, "topic both");
    let link = ann.attach(durable("d", "news/#")).await.unwrap();
    assert_eq!(take(ann, link).await, "both");
}
