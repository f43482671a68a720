//! Queues, aliases, selectors and temporary nodes.

use phalanx_amqp10_wire::condition;
use phalanx_client::QueueSettings;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_amqp10::{NodeKind, Settings};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_plain_address_is_a_queue_that_is_created_and_a_selector_leaves_the_rest() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    for text in ["a", "b", "c"] {
        send(client, "examples", text).await;
    }
    let link = client.attach(selecting(receiver("examples"), "text = 'b'")).await.unwrap();
    assert_eq!(take(client, link).await, "b");
    let link = client.attach(no_local(receiver("queue://examples"))).await.unwrap();
    assert_eq!(take(client, link).await, "a c");
}

#[tokio::test(start_paused = true)]
async fn a_refused_link_creates_nothing() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    for (attach, expected) in [
        (selecting(receiver("q"), "a ="), condition::INVALID_FIELD),
        (filtered(receiver("q"), 0x468C_0000_0001, "a.*"), condition::NOT_IMPLEMENTED),
        (sender("~reply.1"), condition::NOT_FOUND),
        (receiver("news::archive"), condition::NOT_FOUND),
        (receiver("~gateway.amqp10.client-ids"), condition::NOT_ALLOWED),
        (subscriber(&"a".repeat(256)), condition::INVALID_FIELD),
        (no_local(global(subscriber("a"))), condition::NOT_ALLOWED),
    ] {
        assert_eq!(refusal(client, attach).await, expected);
    }
    assert_eq!(fixture.native.admin().list_queues().await.unwrap(), []);
    assert_eq!(subscription_count(&fixture).await, 0);
}

#[tokio::test(start_paused = true)]
async fn with_the_settings_for_ibm_a_plain_address_is_a_topic_and_aliases_lead_to_their_targets() {
    let mut settings = Settings::default();
    settings.default_node = NodeKind::Topic;
    settings.auto_create = false;
    let fixture = Fixture::start_with(settings, OpenDirectory).await;
    fixture.native.admin().create_queue("Q", QueueSettings::default()).await.unwrap();
    for line in include_str!("../../golden/aliases.txt").lines() {
        let parts: Vec<&str> = line.split(' ').collect();
        fixture.native.records().put(parts[0], parts[1], parts[2], None).await.unwrap();
    }
    let client = &mut fixture.connect().await;
    let topics = client.attach(receiver("#")).await.unwrap();
    let queue = client.attach(receiver("queue://TO.QUEUE")).await.unwrap();
    for (address, text) in
        [("Q", "a"), ("queue://Q", "b"), ("queue://TO.QUEUE", "c"), ("queue://TO.TOPIC", "d")]
    {
        send(client, address, text).await;
    }
    assert_eq!(take(client, topics).await, "a d");
    assert_eq!(take(client, queue).await, "b c");
    for address in ["queue://OTHER", "queue://LOOP"] {
        assert_eq!(refusal(client, sender(address)).await, condition::NOT_FOUND);
    }
}

#[tokio::test(start_paused = true)]
async fn a_temporary_node_is_read_only_by_its_connection_and_lives_as_long_as_its_link() {
    let fixture = Fixture::start().await;
    let (requester, responder) = (&mut fixture.connect().await, &mut fixture.connect().await);
    let everything = responder.attach(subscriber("#")).await.unwrap();
    for capability in ["temporary-queue", "temporary-topic"] {
        let (creator, address) = create_temporary(requester, capability).await;
        tokio::time::sleep(std::time::Duration::from_secs(70)).await;
        let replies = requester.attach(receiver(&address)).await.unwrap();
        assert_eq!(refusal(responder, receiver(&address)).await, condition::RESOURCE_LOCKED);
        send(responder, &address, "reply").await;
        assert_eq!(take(requester, replies).await, "reply");
        assert_eq!(take(responder, everything).await, "");
        requester.detach(replies).await;
        requester.detach(creator).await;
        assert_eq!(refusal(responder, sender(&address)).await, condition::NOT_FOUND);
    }
}
