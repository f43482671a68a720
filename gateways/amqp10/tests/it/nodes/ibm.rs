//! Addresses in the forms of IBM MQ.

use std::time::Duration;

use phalanx_amqp10_wire::{Open, Properties, condition};
use phalanx_client::{AccessAction, Annotations, QueueSettings, TopicSettings};
use phalanx_gateway::{AccessKey, Directory, Peer, Resource, edit_subscription};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_amqp10_kit::topics;
use phalanx_gateway_testkit::GatewayHandle;

use super::*;
use crate::receiving::{Scenario, bodies};
use crate::sending::with_properties;

#[tokio::test(start_paused = true)]
async fn each_form_of_an_address_names_the_same_queue_or_topic() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    for (plain, form) in [
        ("Q", "queue:///Q?targetClient=1&CCSID=819"),
        ("Q", "queue://QM1/Q"),
        ("Q", "queue://Q?targetClient=1"),
        ("Q", "Q?targetClient=1"),
        ("Q", "Q@QM1"),
        ("Q", "queue:///Q?mdWriteEnabled=true&unknown=1"),
        ("Q", "Q?targetClient=1&mdWriteEnabled=true"),
        ("topic://a", "topic://a?wildcardFormat=1"),
        ("jobs?tenant=1", "queue://jobs?tenant=1"),
        ("A/B", "queue://QM1/A/B"),
        ("ann@example.org", "queue:///ann@example.org"),
        ("topic://a/b", "topic://a/b?brokerVersion=1"),
    ] {
        for (target, source) in [(plain, form), (form, plain)] {
            let link = client.attach(receiver(source)).await.unwrap();
            send(client, target, "m").await;
            assert_eq!(take(client, link).await, "m", "{target} to {source}");
            client.detach(link).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn another_queue_manager_a_character_wildcard_and_a_reserved_name_are_refused() {
    let fixture = Fixture::start().await;
    fixture.native.records().put("mq.reserved", "FAR", "QREMOTE(FAR)", None).await.unwrap();
    let client = &mut fixture.connect().await;
    for (address, expected) in [
        ("queue://QM2/Q", condition::NOT_FOUND),
        ("Q@QM2", condition::NOT_FOUND),
        ("FAR", condition::NOT_FOUND),
        ("queue:///FAR?targetClient=1", condition::NOT_FOUND),
        ("topic://a*?wildcardFormat=1", condition::NOT_IMPLEMENTED),
    ] {
        for attach in [sender(address), receiver(address)] {
            assert_eq!(refusal(client, attach).await, expected, "{address}");
        }
    }
    assert_eq!(fixture.native.admin().list_queues().await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn the_properties_of_an_address_override_those_of_its_messages_also_on_the_relay() {
    let mut test = Scenario::start(&["usual"]).await;
    let annotations = Annotations::from([("ibmmq.default-priority".to_owned(), "6".into())]);
    let admin = test.fixture.native.admin();
    admin.update_queue_with("in", QueueSettings::default(), Some(annotations), None).await.unwrap();
    send(&mut test.client, "queue:///in?expiry=1000", "expired").await;
    send(&mut test.client, "queue:///in?priority=-1", "of the queue").await;
    test.sender = test.client.attach(Attach { target: None, ..sender("") }).await.unwrap();
    let to = Some("queue:///in?priority=9&persistence=2".to_owned());
    test.send(&with_properties("urgent", Properties { to, ..Properties::default() })).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let received = test.drain(9).await;
    assert_eq!(bodies(&received), ["urgent", "of the queue", "usual"]);
    let header = received[0].message.header.as_ref().unwrap();
    assert_eq!((header.priority, header.durable), (Some(9), true));
}

#[tokio::test(start_paused = true)]
async fn a_queue_with_the_whole_address_as_its_name_serves_until_it_is_deleted() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    let names = ["Q?targetClient=1", "Q"];
    for name in names {
        fixture.native.admin().create_queue(name, QueueSettings::default()).await.unwrap();
        fixture.native.send(name, [name]).await.unwrap();
    }
    for name in names {
        let link = client.attach(receiver("queue:///Q?targetClient=1")).await.unwrap();
        assert_eq!(take(client, link).await, name);
        client.detach(link).await;
        fixture.native.admin().delete_queue(name).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_slash_or_an_at_sign_is_part_of_a_name_until_queues_of_ibm_mq_are_imported() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let client = &mut fixture.connect().await;
    for address in ["queue://a/b", "queue://EU/ORDERS", "jobs@HOST1"] {
        send(client, address, "m").await;
        assert_eq!(admin.queue_info(address.trim_start_matches("queue://")).await.unwrap().ready, 1);
    }
    let annotations = Annotations::from([("ibmmq.type".to_owned(), "QLOCAL".into())]);
    admin.create_queue_with("Q", QueueSettings::default(), annotations).await.unwrap();
    send(client, "jobs@HOST1", "m").await;
    assert_eq!(refusal(client, sender("Q@CSQ1")).await, condition::NOT_FOUND);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_with_properties_in_its_topic_string_is_corrected_and_keeps_its_backlog() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    let link = client.attach(durable("d", "a?brokerVersion=1")).await.unwrap();
    suspend(client, link).await;
    let earlier = phalanx_client::Message::new("earlier").routing_key("a?brokerVersion=1");
    fixture.native.send("amqp.topics", [earlier]).await.unwrap();
    let link = client.attach(durable("d", "topic://a?brokerVersion=1")).await.unwrap();
    assert_eq!(take(client, link).await, "earlier");
    send(client, "topic://a", "later").await;
    assert_eq!(take(client, link).await, "later");
}

/// What an earlier release has stored for a durable subscriber of `topic://{topic}`.
async fn store_older_subscription(fixture: &Fixture, client: &mut RawClient, name: &str, topic: &str) {
    let link = client.attach(durable(name, topic)).await.unwrap();
    suspend(client, link).await;
    let admin = fixture.native.admin();
    let all = admin.list_standalone_subscriptions(None).await.unwrap();
    let found = all.iter().find(|found| found.subscription.name.contains(&format!(":{name}."))).unwrap();
    let older = topics::subscription(topic).unwrap();
    let edit = edit_subscription(&admin, "", &found.subscription.name, |settings, _| {
        settings.pattern.clone_from(&older.pattern);
        settings.filter.clone_from(&older.filter);
    });
    edit.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_stored_subscription_with_properties_gets_the_messages_of_its_address_once_and_no_others() {
    for (wanted, taken, left) in [
        ("a_b.c", "a_b.c", "a_b"),
        ("+/b_", "a/b_", "a/bb"),
        ("#/b", "b", "a/ab"),
        ("n.*.c", "n.b.c", "n.b.d"),
    ] {
        let fixture = Fixture::start().await;
        let client = &mut fixture.connect().await;
        let whole = |topic: &str| format!("{topic}?brokerVersion=1");
        let uri = |topic: &str| format!("topic://{}", whole(topic));
        store_older_subscription(&fixture, client, "d", &whole(wanted)).await;
        let all = client.attach(subscriber("#")).await.unwrap();
        send(client, &uri(taken), "away").await;
        send(client, &uri(left), "other").await;
        send(client, &format!("topic://{taken}"), "plain").await;
        assert_eq!(take(client, all).await, "away other plain");
        let link = client.attach(durable("d", &uri(wanted))).await.unwrap();
        send(client, &uri(taken), "back").await;
        send(client, &uri(left), "other").await;
        send(client, &format!("topic://{taken}"), "plain").await;
        assert_eq!(take(client, link).await, "away back plain", "{wanted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_has_not_heard_of_the_level_meets_those_that_have() {
    let fixture = Fixture::start().await;
    let lagging = GatewayHandle::start_at_level::<Amqp10Gateway>(9, &fixture.native, Settings::default());
    let open = Open { container_id: "tests".to_owned(), ..Open::default() };
    let mut old = RawClient::new(lagging.socket(Peer::default())).open_with(open).await;
    let mut new = fixture.connect_as("new").await;
    let address = "topic://a?brokerVersion=1";
    let subscription = || selecting(durable("d", address), "text <> 'unwanted'");
    let old_link = old.attach(subscription()).await.unwrap();
    let new_link = new.attach(subscription()).await.unwrap();
    for text in ["m", "unwanted"] {
        send(&mut old, address, text).await;
        send(&mut new, address, text).await;
    }
    assert_eq!(take(&mut old, old_link).await, "m m");
    assert_eq!(take(&mut new, new_link).await, "m m");
}

#[tokio::test(start_paused = true)]
async fn a_topic_with_the_whole_address_as_its_name_keeps_it() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    fixture.native.admin().create_topic("a?version=7", TopicSettings::default()).await.unwrap();
    let link = client.attach(subscriber("a?version=7")).await.unwrap();
    send(client, "topic://a?version=7", "m").await;
    assert_eq!(take(client, link).await, "m");
}

async fn send_without_scheme(client: &mut RawClient, text: &str) {
    let target = Target {
        address: Some("a?brokerVersion=1".to_owned()),
        capabilities: vec!["topic".into()],
        ..Target::default()
    };
    let link =
        client.attach(Attach { target: Some(AttachTarget::Target(target)), ..sender("") }).await.unwrap();
    assert_eq!(client.send(link, &message(text)).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_without_the_scheme_reaches_the_subscribers_of_a_topic_with_the_plain_name() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    fixture.native.admin().create_topic("a", TopicSettings::default()).await.unwrap();
    let with_scheme = client.attach(subscriber("topic://a?brokerVersion=1")).await.unwrap();
    let without_scheme = client.attach(subscriber("a?brokerVersion=1")).await.unwrap();
    send_without_scheme(client, "m").await;
    assert_eq!(take(client, with_scheme).await, "m");
    assert_eq!(take(client, without_scheme).await, "m");
}

/// The caller `cert:older` has a rule only for the whole text of one address, as version 0.2 needed it.
/// `cert:denied` has that too, but is denied the plain topic string.
struct OlderRules;

impl Directory for OlderRules {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(&self, caller: &str, _: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        match resource {
            Resource::Name { name, .. } => caller == "cert:newer" || name == "topic:a?brokerVersion=1",
            _ => true,
        }
    }

    fn denies(&self, caller: &str, _: AccessAction, resource: Resource<'_>) -> bool {
        caller == "cert:denied" && matches!(resource, Resource::Name { name: "topic:a", .. })
    }
}

#[tokio::test(start_paused = true)]
async fn a_rule_for_the_whole_text_still_allows_the_messages_of_that_address_and_no_others() {
    let fixture = Fixture::start_with(Settings::default(), OlderRules).await;
    let connect = async |name: &str| {
        let peer = Peer { certificate_name: Some(format!("cert:{name}")), ..Peer::default() };
        let open = Open { container_id: name.to_owned(), ..Open::default() };
        RawClient::new(fixture.gateway.socket(peer)).open_with(open).await
    };
    let older = &mut connect("older").await;
    let newer = &mut connect("newer").await;
    let address = "topic://a?brokerVersion=1";
    let older_links = [
        older.attach(durable("with", address)).await.unwrap(),
        older.attach(durable("without", "a?brokerVersion=1")).await.unwrap(),
    ];
    let newer_link = newer.attach(durable("same", address)).await.unwrap();
    let other_link = newer.attach(durable("other", "topic://a?targetClient=1")).await.unwrap();
    send(older, address, "older").await;
    send(newer, address, "newer").await;
    send(newer, "topic://a", "plain").await;
    for link in older_links {
        assert_eq!(take(older, link).await, "older newer");
    }
    assert_eq!(take(newer, newer_link).await, "older newer plain");
    assert_eq!(take(newer, other_link).await, "newer plain");
    for attach in [sender("topic://a"), sender("topic://a?targetClient=1"), subscriber("a")] {
        assert_eq!(refusal(older, attach).await, condition::UNAUTHORIZED_ACCESS);
    }

    let denied = &mut connect("denied").await;
    assert_eq!(refusal(denied, sender(address)).await, condition::UNAUTHORIZED_ACCESS);
    send_without_scheme(denied, "denied").await;
    assert_eq!(take(older, older_links[1]).await, "denied");
    assert_eq!(take(newer, newer_link).await, "");

    // Its subscribers would miss the message.
    fixture.native.admin().create_topic("a", TopicSettings::default()).await.unwrap();
    assert_eq!(refusal(older, sender(address)).await, condition::UNAUTHORIZED_ACCESS);
}
