//! The queue decides whether priorities count, and a message without one ranks alike from every protocol.

use std::time::Duration;

use phalanx_amqp10_wire::{Attach, DeliveryState, Header, Message, Source};
use phalanx_client::{
    Annotations, Conditions, Declaration, Extended, Message as NativeMessage, QueueSettings,
    SubscriptionSettings, TopicSettings, Trait, headers,
};
use phalanx_levels::Feature;

use crate::receiving::bodies;
use crate::support::{Fixture, message, receiver, sender};

/// `j` is sent over AMQP 1.0 and `n` natively, each with the priority that follows, if that is a digit.
const SENT: [&str; 9] = ["j1", "n-a", "j-b", "j0", "j3", "j9", "n2", "j4", "n-c"];
const BY_PRIORITY: [&str; 9] = ["j9", "n2", "n-a", "j-b", "j4", "n-c", "j3", "j1", "j0"];

async fn send_all(fixture: &Fixture, address: &str) {
    let mut client = fixture.connect().await;
    let link = client.attach(sender(address)).await.unwrap();
    for body in SENT {
        let priority = body[1..].parse::<u8>().ok();
        if body.starts_with('j') {
            let sent = Message { header: Some(Header { priority, ..Header::default() }), ..message(body) };
            assert_eq!(client.send(link, &sent).await, DeliveryState::Accepted);
        } else {
            let sent = NativeMessage::new(body).priority(priority.unwrap_or(0).into());
            fixture.native.send(address, [sent]).await.unwrap();
        }
    }
}

async fn browse(fixture: &Fixture, queue: &str) -> Vec<String> {
    let mut client = fixture.connect().await;
    let source = Some(Source { distribution_mode: Some("copy".into()), ..Source::new(queue) });
    let link = client.attach(Attach { source, ..receiver(queue) }).await.unwrap();
    bodies(&client.drain(link, 100).await).iter().map(ToString::to_string).collect()
}

async fn create_unprioritized(fixture: &Fixture, name: &str, settings: QueueSettings) {
    let admin =
        fixture.native.admin().declaring(Declaration::new("other", "queue", [Trait::IgnoresPriority]));
    admin.create_queue(name, settings).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn messages_without_a_priority_interleave_between_the_higher_and_the_lower_ones() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    admin.create_queue("native", QueueSettings::default()).await.unwrap();
    for queue in ["native", "of-a-link"] {
        send_all(&fixture, queue).await;
        let listed = admin.queue_info(queue).await.unwrap().priorities;
        assert_eq!(Vec::from_iter(listed.iter().map(|one| one.priority)), [9, 2, 0]);
        assert_eq!(browse(&fixture, queue).await, BY_PRIORITY, "{queue}");
        assert_eq!(fixture.take_all(queue).await, BY_PRIORITY, "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn subscriptions_and_the_targets_of_bindings_each_decide_for_themselves() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    admin.create_topic("t", TopicSettings::default()).await.unwrap();
    admin.create_subscription("t", "s", SubscriptionSettings::default()).await.unwrap();
    admin.create_queue("ranked", QueueSettings::default()).await.unwrap();
    create_unprioritized(&fixture, "plain", QueueSettings::default()).await;
    for queue in ["ranked", "plain"] {
        admin.create_binding("t", queue, queue, Conditions::default(), None).await.unwrap();
    }
    send_all(&fixture, "t").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    for (queue, expected) in [("t/s", BY_PRIORITY), ("ranked", BY_PRIORITY), ("plain", SENT)] {
        assert_eq!(fixture.take_all(queue).await, expected, "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_ignores_priorities_shows_them_and_passes_them_on_with_its_dead_letters() {
    let fixture = Fixture::start().await;
    fixture.native.admin().create_queue("dead", QueueSettings::default()).await.unwrap();
    let settings = QueueSettings { dead_letter: Some("dead".into()), ..QueueSettings::default() };
    create_unprioritized(&fixture, "plain", settings).await;
    send_all(&fixture, "plain").await;
    assert_eq!(browse(&fixture, "plain").await, SENT);
    let mut client = fixture.connect().await;
    let link = client.attach(receiver("plain")).await.unwrap();
    let received = client.drain(link, 100).await;
    assert_eq!(bodies(&received), SENT);
    assert_eq!(received[5].message.header.as_ref().unwrap().priority, Some(9));
    for one in &received {
        client.settle(one, DeliveryState::Rejected(None)).await;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(fixture.take_all("dead").await, BY_PRIORITY);
}

#[tokio::test(start_paused = true)]
async fn below_its_level_a_message_gets_no_effective_priority() {
    let fixture = Fixture::start_at_level(Feature::EffectivePriorities.level() - 1).await;
    send_all(&fixture, "q").await;
    let received = fixture.native.receiver("q").receive(100, Duration::ZERO).await.unwrap();
    assert_eq!(received.len(), SENT.len());
    assert!(received.iter().all(|one| !one.message().headers.contains_key(headers::priority::EFFECTIVE)));
}

/// Stores what a JMS program has sent below the level of effective priorities.
async fn send_backlog(fixture: &Fixture, name: &str) {
    let backlog = [1, 3, 4].map(|priority| NativeMessage::new(format!("old{priority}")).priority(priority));
    fixture.native.send(name, backlog).await.unwrap();
}

const AFTER_BACKLOG: [&str; 12] =
    ["j9", "old4", "j-b", "j4", "old3", "j3", "n2", "old1", "j1", "n-a", "j0", "n-c"];

#[tokio::test(start_paused = true)]
async fn older_queues_and_topics_rank_new_messages_like_their_backlog() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let older = admin.declaring(Declaration::recognised());
    older.create_queue("q", QueueSettings::default()).await.unwrap();
    older.create_topic("t", TopicSettings::default()).await.unwrap();
    older.create_subscription("t", "s", SubscriptionSettings::default()).await.unwrap();
    for name in ["q", "t"] {
        send_backlog(&fixture, name).await;
        send_all(&fixture, name).await;
    }
    assert_eq!(browse(&fixture, "q").await, AFTER_BACKLOG);
    for queue in ["q", "t/s"] {
        assert_eq!(fixture.take_all(queue).await, AFTER_BACKLOG, "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_forwarded_between_an_older_and_a_newer_queue_ranks_as_in_its_target() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let older = admin.declaring(Declaration::recognised());
    older.create_queue("older", QueueSettings::default()).await.unwrap();
    admin.create_queue("newer", QueueSettings::default()).await.unwrap();
    send_backlog(&fixture, "older").await;
    for (creator, target, expected) in
        [(&admin, "older", &AFTER_BACKLOG[..]), (&older, "newer", &BY_PRIORITY)]
    {
        let source = format!("to-{target}");
        let mut settings = Extended::<QueueSettings>::default();
        settings.extra.forward_to = Some(target.to_owned());
        creator.extended().create_queue(&source, "", settings, Annotations::new()).await.unwrap();
        send_all(&fixture, &source).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(fixture.take_all(target).await, expected, "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_topic_of_all_topic_strings_is_no_older_one() {
    let fixture = Fixture::start().await;
    fixture.connect().await.attach(sender("q")).await.unwrap();
    assert!(!fixture.native.admin().declaration_of("amqp.topics").await.unwrap().1.is_recognised);
}
