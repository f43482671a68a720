//! Topic strings that have the name of a Phalanx topic.

use phalanx_client::{Conditions, Message, TopicSettings};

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
async fn a_subscription_gets_once_what_is_sent_to_its_topic_string_or_the_topic_of_that_name() {
    for name in ["prices", "eu.prices/now"] {
        let fixture = Fixture::start().await;
        let admin = fixture.native.admin();
        admin.create_topic(name, TopicSettings::default()).await.unwrap();
        let script = format!("def sub(s) topicstr('{name}') dest(q) selector('skip IS NULL')");
        fixture.define(&script).await;
        assert_eq!(fixture.import(script.as_bytes(), false).await.unchanged, ["SUB(S)"]);
        let object = format!("topic/{}", name.replace('/', "%2F"));
        assert_eq!(fixture.post(&object, &[], "published").await.status, 201);
        assert_eq!(fixture.drain("Q").await, ["published"]);
        // Like the binding, the feed waits for a queue that is recreated.
        admin.delete_queue("Q").await.unwrap();
        let messages = [Message::new("skipped").header("skip", "1"), Message::new("sent")];
        fixture.native.send(name, messages).await.unwrap();
        fixture.define("def ql(q)").await;
        assert_eq!(fixture.drain("Q").await, ["sent"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_import_connects_a_subscription_to_a_later_topic_or_to_another_one() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let script = |topic: &str| format!("def sub(s) topicstr('{topic}') dest(q) replace");
    fixture.define(&script("a")).await;
    for topic in ["a", "b", "bound"] {
        admin.create_topic(topic, TopicSettings::default()).await.unwrap();
    }
    admin.create_binding("bound", "own", "Q", Conditions::default(), None).await.unwrap();
    for (topic, expected) in [("a", &["a", "bound"][..]), ("b", &["b", "bound"]), ("bound", &["bound"])] {
        for is_dry_run in [true, false] {
            assert_eq!(fixture.import(script(topic).as_bytes(), is_dry_run).await.changed, ["SUB(S)"]);
        }
        for topic in ["a", "b", "bound"] {
            fixture.native.send(topic, [Message::new(topic)]).await.unwrap();
        }
        let mut bodies = fixture.drain("Q").await;
        bodies.sort();
        assert_eq!(bodies, expected);
    }
}
