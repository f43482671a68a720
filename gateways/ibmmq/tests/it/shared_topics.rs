//! Topic strings that have the name of a Phalanx topic.

use phalanx_client::TopicSettings;

use crate::support::Fixture;

#[tokio::test(start_paused = true)]
async fn a_topic_string_takes_messages_right_after_the_topic_of_its_name_is_deleted() {
    let fixture = Fixture::start().await;
    fixture.define("def sub(s) topicstr('prices') dest(q)").await;
    let admin = fixture.native.admin();
    admin.create_topic("prices", TopicSettings::default()).await.unwrap();
    assert_eq!(fixture.post("topic/prices", &[], "before").await.status, 201);
    admin.delete_topic("prices").await.unwrap();
    assert_eq!(fixture.post("topic/prices", &[], "after").await.status, 201);
    assert_eq!(fixture.drain("Q").await, ["before", "after"]);
}

#[tokio::test(start_paused = true)]
async fn the_import_says_that_a_subscription_misses_what_is_sent_to_the_topic_of_its_name() {
    let fixture = Fixture::start().await;
    fixture.native.admin().create_topic("prices", TopicSettings::default()).await.unwrap();
    let script = b"def sub(s) topicstr('prices') dest(q); def sub(t) topicstr('prices/#') dest(q)";
    let report = fixture.import(script, false).await;
    assert_eq!(report.created.len(), 2);
    let omissions = report.omissions();
    let expected = "incomplete: line 1: SUB(S): it gets only what is published to the topic string";
    assert!(matches!(&omissions[..], [only] if only.starts_with(expected)), "{omissions:?}");
}
