//! An update leaves the settings that operators and other protocols have made.

use std::time::Duration;

use phalanx_client::{DeadLetterReason, Declaration, Extended, QueueSettings, TopicSettings};

use crate::administration::{call, update, xml};
use crate::support::{Fixture, entry};

const DEAD_LETTERS: &str = "q/$deadletterqueue";
const HOUR: Option<Duration> = Some(Duration::from_hours(1));

async fn settings(fixture: &Fixture, name: &str) -> Extended<QueueSettings> {
    fixture.native.admin().extended().queue_info(name).await.unwrap().queue().settings()
}

async fn put(fixture: &Fixture, properties: &str) {
    assert_eq!(update(fixture, "q", &entry("Queue", &xml(properties))).await, 200);
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_protocol_keeps_what_an_update_leaves_out() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let own = QueueSettings { ttl: HOUR, expires: HOUR, lease: HOUR, ..QueueSettings::default() };
    admin.create_queue("q", own).await.unwrap();
    let mut expected = settings(&fixture, "q").await;
    expected.lease = Some(Duration::from_secs(5));
    for properties in ["LockDuration=PT5S", "UserMetadata=a"] {
        put(&fixture, properties).await;
        assert_eq!(settings(&fixture, "q").await, expected);
    }
    put(&fixture, "MaxDeliveryCount=3").await;
    assert_eq!(settings(&fixture, "q").await.dead_letter.as_deref(), Some(DEAD_LETTERS));
}

#[tokio::test(start_paused = true)]
async fn an_entity_and_its_dead_letter_queue_keep_what_an_operator_has_set() {
    let fixture = Fixture::start().await;
    for name in ["q", "target"] {
        fixture.create("Queue", name, "").await;
    }
    let admin = fixture.native.admin();
    let mut own = settings(&fixture, "q").await;
    own.dead_letter_on = vec![DeadLetterReason::Rejected];
    own.extra.forward_paused = true;
    own.extra.refuses_forwarded = true;
    admin.extended().update_queue("q", own.clone(), None, None).await.unwrap();
    let mut dead = settings(&fixture, DEAD_LETTERS).await;
    dead.lease = HOUR;
    dead.bytes_max = Some(1 << 20);
    dead.extra.forward_to = Some("target".into());
    admin.extended().update_queue(DEAD_LETTERS, dead.clone(), None, None).await.unwrap();

    put(&fixture, "UserMetadata=a").await;
    assert_eq!([settings(&fixture, "q").await, settings(&fixture, DEAD_LETTERS).await], [own, dead]);

    put(&fixture, "LockDuration=PT5S Status=Disabled ForwardDeadLetteredMessagesTo=target").await;
    put(&fixture, "LockDuration=PT5S").await;
    let dead = settings(&fixture, DEAD_LETTERS).await;
    assert_eq!((dead.lease, dead.extra.forward_to.as_ref()), (Some(Duration::from_secs(5)), None));
    assert!(!dead.extra.forward_paused && !settings(&fixture, "q").await.extra.forward_paused);
}

#[tokio::test(start_paused = true)]
async fn the_topic_of_another_gateway_is_not_deleted() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin().declaring(Declaration::new("other", "partition", []));
    admin.create_topic("t", TopicSettings::default()).await.unwrap();
    let response = call(&fixture, "DELETE /t", "").await;
    assert!(response.text.contains("belongs to the gateway other"), "{}", response.text);
    admin.topic_info("t").await.unwrap();
}
