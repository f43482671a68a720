//! The administration API, and the objects of Phalanx behind it.

use std::time::Duration;

use phalanx_client::{Annotations, Extended, Message, QueueSettings};
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_servicebus::{EmulatorConfig, Settings, Tier};
use phalanx_gateway_testkit::HttpResponse;
use tokio::time::sleep;

use crate::support::{Fixture, entry, receiver};

/// `A=1 B=2` as elements.
pub fn xml(properties: &str) -> String {
    let pairs = properties.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| format!("<{name}>{value}</{name}>")).collect()
}

pub async fn call(fixture: &Fixture, target: &str, body: &str) -> HttpResponse {
    fixture.gateway.http(target, &["host: localhost"], body).await
}

pub async fn update(fixture: &Fixture, path: &str, body: &str) -> u16 {
    fixture.gateway.http(&format!("PUT /{path}"), &["host: localhost", "if-match: *"], body).await.status
}

pub async fn assert_has(fixture: &Fixture, path: &str, properties: &str) {
    let text = call(fixture, &format!("GET /{path}"), "").await.text;
    for property in properties.split_whitespace() {
        assert!(text.contains(&xml(property)), "{property}: {text}");
    }
}

async fn titles(fixture: &Fixture, path: &str) -> Vec<String> {
    let text = call(fixture, &format!("GET /{path}"), "").await.text;
    let titles = text.split("<title type=\"text\">").skip(2);
    titles.map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
}

async fn native_queues(fixture: &Fixture) -> Vec<String> {
    let queues = fixture.native.admin().list_queues().await.unwrap().into_iter();
    queues.filter(|queue| queue.state != "deleting").map(|queue| queue.name).collect()
}

#[tokio::test(start_paused = true)]
async fn properties_read_back_as_set_under_a_name_in_any_case_and_are_settings_of_the_queue() {
    let fixture = Fixture::start().await;
    let properties = "LockDuration=PT45S MaxSizeInMegabytes=2048 RequiresDuplicateDetection=true \
        RequiresSession=true DefaultMessageTimeToLive=P366D DeadLetteringOnMessageExpiration=true \
        DuplicateDetectionHistoryTimeWindow=PT20S MaxDeliveryCount=2147483647 Status=SendDisabled \
        UserMetadata=&lt;ä&gt; AutoDeleteOnIdle=P427D EnablePartitioning=true MaxMessageSizeInKilobytes=2048";
    fixture.create("Queue", "Shop/Orders", &xml(properties)).await;
    assert_has(&fixture, "SHOP%2Forders", properties).await;
    assert_eq!(titles(&fixture, "$Resources/Queues").await, ["Shop/Orders"]);
    assert_eq!(call(&fixture, "PUT /shop/ORDERS", &entry("Topic", "")).await.status, 409);

    let admin = fixture.native.admin();
    let mut settings = admin.extended().queue_info("shop/orders").await.unwrap().queue().settings();
    assert_eq!((settings.bytes_max, settings.body_bytes_max), (Some(2 << 30), Some(2 << 20)));
    settings.lease = Some(Duration::from_secs(7));
    admin.extended().update_queue("shop/orders", settings, None, None).await.unwrap();
    assert_has(&fixture, "shop/orders", "LockDuration=PT7S").await;
    assert_eq!(update(&fixture, "shop/orders", &entry("Queue", &xml("RequiresSession=false"))).await, 400);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_have_its_effect_is_refused_with_the_reason_and_leaves_nothing_behind() {
    let fixture = Fixture::start().await;
    for (path, properties, reason) in [
        ("a", "LockDuration=P25D", "between PT1S and PT12H"),
        ("a", "MaxDeliveryCount=0", "between 1 and"),
        ("a", "MaxMessageSizeInKilobytes=102400", "at most 16384 in Phalanx, which replicates"),
        ("a", "MaxSizeInMegabytes=1 MaxMessageSizeInKilobytes=2048", "must fit"),
        ("a", "IsAnonymousAccessible=true", "access rules"),
        ("a", "Status=Restoring", "ReceiveDisabled"),
        ("a", "Colour=red", "no property 'Colour'"),
        ("a", "ForwardTo=missing", "no queue or topic 'missing'"),
        ("a", "UserMetadata=&entity;", "five entities"),
        ("a/$DeadLetterQueue", "", "reserved"),
        ("~gateway.a", "", "reserved"),
        (&"a".repeat(239), "", "238 bytes"),
    ] {
        let response = call(&fixture, &format!("PUT /{path}"), &entry("Queue", &xml(properties))).await;
        assert!(response.status == 400 && response.text.contains(reason), "{}", response.text);
    }
    assert_eq!(native_queues(&fixture).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn of_two_equal_creations_at_once_one_is_told_of_the_other() {
    let (fixture, body) = (Fixture::start().await, entry("Queue", ""));
    let (one, other) = tokio::join!(call(&fixture, "PUT /a", &body), call(&fixture, "PUT /a", &body));
    assert_eq!((one.status.min(other.status), one.status.max(other.status)), (201, 409));
}

#[tokio::test(start_paused = true)]
async fn the_standard_tier_has_its_sizes() {
    let mut settings = Settings::default();
    settings.tier = Tier::Standard;
    let fixture = Fixture::start_with(settings, OpenDirectory).await;
    fixture.create("Topic", "a", &xml("EnablePartitioning=true")).await;
    let sizes = "MaxSizeInMegabytes=16384 MaxMessageSizeInKilobytes=256";
    assert_eq!(update(&fixture, "a", &entry("Topic", &xml(sizes))).await, 200);
    assert_has(&fixture, "a", sizes).await;
    assert_eq!(update(&fixture, "a", &entry("Topic", &xml("MaxMessageSizeInKilobytes=1024"))).await, 400);
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_protocol_keeps_its_settings_and_gets_a_dead_letter_queue() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let settings = QueueSettings { bytes_max: Some(5_000), body_bytes_max: Some(100), ..Default::default() };
    let before = admin.create_queue("Jobs", settings).await.unwrap().settings;
    fixture.connect().await.attach(receiver("Jobs/$DeadLetterQueue")).await.unwrap();
    assert_eq!(native_queues(&fixture).await, ["Jobs", "Jobs/$deadletterqueue"]);

    let got = call(&fixture, "GET /Jobs", "").await.text;
    assert_eq!(update(&fixture, "Jobs", got.split_once("\r\n\r\n").unwrap().1).await, 200);
    let after = admin.queue_info("Jobs").await.unwrap().queue.settings;
    assert_eq!(QueueSettings { dead_letter: None, dead_letter_on: Vec::new(), ..after }, before);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_creation_is_completed_and_a_deletion_leaves_no_dead_letter_queue() {
    let fixture = Fixture::start().await;
    let (admin, mut settings) = (fixture.native.admin(), Extended::<QueueSettings>::default());
    settings.extra.ignore_groups = true;
    admin.extended().create_queue("a/$deadletterqueue", "", settings, Annotations::new()).await.unwrap();
    fixture.create("Topic", "t", "").await;
    fixture.create("Subscription", "t/subscriptions/s", "").await;
    for _ in 0..2 {
        fixture.create("Queue", "a", &xml("ForwardDeadLetteredMessagesTo=T")).await;
        assert_has(&fixture, "a", "ForwardDeadLetteredMessagesTo=sb://localhost/T").await;
        assert_eq!(call(&fixture, "DELETE /a", "").await.status, 200);
    }
    assert_eq!(call(&fixture, "PUT /t/s", &entry("Queue", "")).await.status, 400);
    fixture.native.admin().delete_topic("t").await.unwrap();
    assert_eq!(native_queues(&fixture).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn idle_entities_go_but_not_while_they_are_sent_to_or_have_scheduled_messages_or_subscriptions() {
    let fixture = Fixture::start().await;
    let idle = xml("AutoDeleteOnIdle=PT10S");
    for (kind, path) in [("Queue", "sent"), ("Queue", "later"), ("Topic", "read"), ("Topic", "unused")] {
        fixture.create(kind, path, &idle).await;
    }
    fixture.create("Subscription", "read/subscriptions/s", &xml("AutoDeleteOnIdle=PT20S")).await;
    fixture.native.send("later", [Message::new("a").delay(Duration::from_secs(20))]).await.unwrap();
    for _ in 0..5 {
        fixture.native.send("sent", ["a"]).await.unwrap();
        sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(titles(&fixture, "$Resources/queues").await, ["later", "sent"]);
    assert_eq!(titles(&fixture, "$Resources/topics").await, ["read"]);
    sleep(Duration::from_secs(15)).await;
    assert_eq!(native_queues(&fixture).await, [""; 0]);
    assert_eq!(titles(&fixture, "$Resources/topics").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn lists_come_in_pages_and_messages_are_counted_by_their_state() {
    let fixture = Fixture::start().await;
    let messages = [
        Message::new("active"),
        Message::new("scheduled").delay(Duration::from_secs(600)),
        Message::new("expires").ttl(Duration::from_secs(1)),
    ];
    let keeps_expired = xml("DeadLetteringOnMessageExpiration=true");
    for (kind, name, properties) in [("Queue", "a", &*keeps_expired), ("Queue", "b", ""), ("Topic", "t", "")]
    {
        fixture.create(kind, name, properties).await;
        fixture.native.send(name, messages.clone()).await.unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    assert_has(&fixture, "a", "MessageCount=3 d2p1:ActiveMessageCount=1 d2p1:DeadLetterMessageCount=1").await;
    assert_has(&fixture, "b", "MessageCount=2 d2p1:ScheduledMessageCount=1").await;
    assert_has(&fixture, "t", "d2p1:ScheduledMessageCount=1").await;
    assert_eq!(titles(&fixture, "$Resources/queues?$top=1").await, ["a"]);
    assert_eq!(titles(&fixture, "$Resources/queues?%24skip=1&%24top=5").await, ["b"]);
    assert_eq!(call(&fixture, "GET /", "").await.status, 200);
    assert_eq!(call(&fixture, "GET /$Resources/queues?$skip=-1", "").await.status, 400);
}

#[tokio::test(start_paused = true)]
async fn loading_the_emulators_file_again_changes_only_what_was_edited_in_it() {
    let fixture = Fixture::start().await;
    let file = include_str!("../clients/Config.json");
    let load = |text: &str| EmulatorConfig::parse(text.as_bytes(), &[]).unwrap().load(fixture.native.clone());
    let error = load(&file.replacen("Orders", "Oders", 1)).await.unwrap_err();
    assert!(error.contains("queue 'Intake': There is no queue or topic 'Oders'"), "{error}");
    load(file).await.unwrap();
    fixture.native.send("intake", ["a"]).await.unwrap();
    fixture.create("Rule", "orders/subscriptions/chosen/rules/more", "").await;
    load(&file.replace("PT20S", "PT30S")).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_has(&fixture, "billing", "LockDuration=PT30S").await;
    assert_has(&fixture, "orders/subscriptions/all", "MessageCount=1").await;
    assert_eq!(titles(&fixture, "orders/subscriptions/chosen/rules").await, ["large", "local", "more"]);
    assert_has(&fixture, "orders?api-version=2024-05", "SqlFilterCount=3 CorrelationFilterCount=1").await;
    assert!(call(&fixture, "GET /orders/subscriptions/chosen/rules/local", "").await.text.contains(":int"));
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_queue_is_not_taken_for_a_dead_letter_queue_by_its_name() {
    let fixture = Fixture::start().await;
    fixture.native.admin().create_queue("a/$deadletterqueue", QueueSettings::default()).await.unwrap();
    let response = call(&fixture, "PUT /a", &entry("Queue", "")).await;
    assert!(response.status == 400 && response.text.contains("an ordinary queue"), "{}", response.text);
    assert_eq!(native_queues(&fixture).await, ["a/$deadletterqueue"]);
}

#[tokio::test(start_paused = true)]
async fn a_send_advances_the_time_of_access() {
    let fixture = Fixture::start().await;
    for (kind, path, target) in
        [("Queue", "q", "q"), ("Topic", "t", "t"), ("Subscription", "t/subscriptions/s", "t")]
    {
        fixture.create(kind, path, "").await;
        let mut before = String::new();
        for _ in 0..3 {
            let text = call(&fixture, &format!("GET /{path}"), "").await.text;
            let accessed = text.split("AccessedAt>").nth(1).unwrap().to_owned();
            assert!(accessed > before, "{text}");
            before = accessed;
            sleep(Duration::from_secs(2)).await;
            fixture.native.send(target, [Message::new("a").delay(Duration::from_secs(600))]).await.unwrap();
        }
    }
}
