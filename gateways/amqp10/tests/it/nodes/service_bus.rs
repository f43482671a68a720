//! JMS programs for Service Bus come to this gateway on a shared port, and name entities in any case.

use phalanx_client::{
    Annotations, Extended, QueueSettings, SubscriptionSettings, SubscriptionStart, TopicName,
};

use super::*;

async fn with_objects(annotation: &str) -> Fixture {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let json = r#"{"RequiresDuplicateDetection":"true"}"#;
    let mark = || Annotations::from([(annotation.to_owned(), json.into())]);
    admin.extended().create_queue("orders", "", Extended::default(), mark()).await.unwrap();
    admin.extended().create_topic("events", "", Extended::default(), mark()).await.unwrap();
    admin
        .extended()
        .create_subscription("events", "billing", Extended::default(), None, mark())
        .await
        .unwrap();
    fixture
}

/// Creates a topic in another case than an entity's, which only an older release does while that has its mark.
pub(super) async fn create_beside_entity(native: &phalanx_client::Client, name: &str) {
    let admin = native.admin();
    let entity = admin.extended().topic_info(&name.to_lowercase()).await.unwrap().topic();
    let subscriptions = admin.extended().list_subscriptions(&entity.name).await.unwrap();
    for is_marked in [false, true] {
        let marks = |own: &Annotations| Some(if is_marked { own.clone() } else { Annotations::new() });
        let admin = admin.extended();
        admin.update_topic(&entity.name, entity.settings(), marks(&entity.annotations), None).await.unwrap();
        for one in &subscriptions {
            admin
                .update_subscription(&entity.name, &one.name, one.settings(), marks(&one.annotations), None)
                .await
                .unwrap();
        }
        admin.create_topic(name, "", Extended::default(), Annotations::new()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_durable_subscriber_reads_the_subscription_of_its_name_and_leaves_it_there() {
    let fixture = with_objects("servicebus.entity").await;
    let client = &mut fixture.connect().await;
    for attach in [
        durable("Billing", "Events"),
        global(durable("billing|global", "events")),
        receiver("Events/Subscriptions/Billing"),
    ] {
        fixture.native.send("events", ["m"]).await.unwrap();
        let link = client.attach(attach).await.unwrap();
        assert_eq!(take(client, link).await, "m");
        client.detach(link).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_send_in_another_case_reaches_only_an_entity_of_service_bus() {
    for (annotation, expected) in [("servicebus.entity", "m"), ("other", "")] {
        let fixture = with_objects(annotation).await;
        let client = &mut fixture.connect().await;
        for (target, source) in [("Orders", "orders"), ("topic://Events", "events/billing")] {
            send(client, target, "m").await;
            let link = client.attach(receiver(source)).await.unwrap();
            assert_eq!(take(client, link).await, expected, "{target}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_in_another_case_gets_the_messages_of_the_sdks_and_of_jms_once() {
    let fixture = with_objects("servicebus.entity").await;
    let client = &mut fixture.connect().await;
    for attach in [subscriber("Events"), durable("new", "EVENTS")] {
        let link = client.attach(attach).await.unwrap();
        fixture.native.send("events", ["sdk"]).await.unwrap();
        send(client, "topic://Events", "jms").await;
        assert_eq!(take(client, link).await, "sdk jms");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_detects_duplicates_at_each_of_its_addresses() {
    for (annotation, expected) in [("servicebus.entity", "m"), ("other", "m m")] {
        let fixture = with_objects(annotation).await;
        let client = &mut fixture.connect().await;
        for (target, source) in
            [("orders", "orders"), ("events", "events/billing"), ("topic://events", "events/billing")]
        {
            let mut sent = message("m");
            sent.properties.get_or_insert_default().message_id = Some(target.into());
            let link = client.attach(sender(target)).await.unwrap();
            for _ in 0..2 {
                assert_eq!(client.send(link, &sent).await, DeliveryState::Accepted);
            }
            let link = client.attach(receiver(source)).await.unwrap();
            assert_eq!(take(client, link).await, expected, "{target}");
            client.detach(link).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_with_sessions_refuses_receivers_and_messages_without_a_group() {
    let fixture = with_objects("servicebus.entity").await;
    let admin = fixture.native.admin();
    let mark = || Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
    let mut queue = Extended::<QueueSettings>::default();
    queue.extra.requires_group = true;
    admin.extended().create_queue("carts", "", queue, mark()).await.unwrap();
    let mut subscription = Extended::<SubscriptionSettings>::default();
    subscription.extra.requires_group = true;
    admin.extended().create_subscription("events", "carts", subscription, None, mark()).await.unwrap();
    let client = &mut fixture.connect().await;
    for attach in [receiver("Carts"), receiver("events/carts"), durable("Carts", "Events")] {
        assert_eq!(refusal(client, attach).await, "amqp:not-allowed");
    }
    let link = client.attach(sender("Carts")).await.unwrap();
    let mut sent = message("m");
    assert!(matches!(client.send(link, &sent).await, DeliveryState::Rejected(_)));
    sent.properties.get_or_insert_default().group_id = Some("ann".to_owned());
    assert_eq!(client.send(link, &sent).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn an_older_subscription_keeps_its_backlog_and_gets_each_message_of_the_entity_once() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    let old = || selecting(durable("old", "Events"), "text <> 'other'");
    let link = client.attach(old()).await.unwrap();
    suspend(client, link).await;
    send(client, "topic://Events", "backlog").await;
    let mark = Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
    fixture.native.admin().extended().create_topic("events", "", Extended::default(), mark).await.unwrap();
    let link = client.attach(old()).await.unwrap();
    suspend(client, link).await;
    send(client, "topic://Events", "jms").await;
    send(client, "topic://events", "lower").await;
    for text in ["other", "sdk"] {
        fixture
            .native
            .send("events", [phalanx_client::Message::new(text).header("text", text)])
            .await
            .unwrap();
    }
    // The clock is paused, so this ends when the forwarding has nothing left to do.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    let link = client.attach(old()).await.unwrap();
    assert_eq!(take(client, link).await, "backlog jms lower sdk");
    assert_eq!(subscription_count(&fixture).await, 2);
    client.detach(link).await;
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert_eq!(subscription_count(&fixture).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_publisher_knows_a_topic_that_was_just_created() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    send(client, "topic://events", "early").await;
    let admin = fixture.native.admin();
    admin.extended().create_topic("events", "", Extended::default(), Annotations::new()).await.unwrap();
    admin
        .extended()
        .create_subscription("events", "billing", Extended::default(), None, Annotations::new())
        .await
        .unwrap();
    send(client, "topic://events", "m").await;
    let link = client.attach(receiver("events/billing")).await.unwrap();
    assert_eq!(take(client, link).await, "m");
}

#[tokio::test(start_paused = true)]
async fn a_priority_overtakes_nothing_in_an_entity_but_selectors_see_it() {
    for (selector, expected) in [("JMSPriority < 9", "sdk jms"), ("JMSPriority + 1 = 5", "jms")] {
        let fixture = with_objects("servicebus.entity").await;
        let client = &mut fixture.connect().await;
        for (name, attach) in [("orders", receiver("Orders")), ("events", subscriber("Events"))] {
            let link = client.attach(selecting(attach, selector)).await.unwrap();
            fixture.native.send(name, ["sdk"]).await.unwrap();
            send(client, name, "jms").await;
            assert_eq!(take(client, link).await, expected, "{name}: {selector}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_of_a_release_still_selects_by_priority() {
    let fixture = with_objects("servicebus.entity").await;
    let mut settings = Extended::<SubscriptionSettings>::default();
    settings.base.filter.push_str("@priority = 4");
    let (topic, start) = (TopicName::new("", "events"), SubscriptionStart::Latest);
    let admin = fixture.native.admin();
    admin.create_standalone_subscription("old", &topic, settings, start, Annotations::new()).await.unwrap();
    send(&mut fixture.connect().await, "events", "jms").await;
    let received = fixture.native.receiver("/old").receive(1, std::time::Duration::from_secs(1)).await;
    assert_eq!(received.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_topic_with_the_exact_name_takes_nothing_from_the_subscribers_of_an_entity() {
    let fixture = with_objects("servicebus.entity").await;
    let client = &mut fixture.connect().await;
    let mut links = Vec::new();
    for attach in [durable("earlier", "Events"), durable("Billing", "Events"), subscriber("#")] {
        links.push(client.attach(attach).await.unwrap());
    }
    create_beside_entity(&fixture.native, "Events").await;
    links.push(client.attach(subscriber("Events")).await.unwrap());
    send(client, "topic://Events", "m").await;
    for link in links {
        assert_eq!(take(client, link).await, "m", "link {link}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_link_creates_a_queue_at_the_path_of_a_missing_subscription() {
    let fixture = with_objects("servicebus.entity").await;
    let client = &mut fixture.connect().await;
    for path in ["Events/Subscriptions/Audit", "events/subscriptions/audit", "Events/Audit"] {
        assert_eq!(refusal(client, receiver(path)).await, "amqp:not-found", "{path}");
    }
}
