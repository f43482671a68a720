//! A message belongs to its link until it has an outcome, or the link ends.

use std::time::Duration;

use phalanx_amqp10_wire::{
    Attach, Body, DeliveryState, Disposition, Error, Frame, Map, Message, Role, SenderSettleMode, Source,
    Value,
};
use phalanx_client::{DeadLetterReason, Peek, QueueSettings};
use phalanx_gateway_testkit::amqp10::Received;
use tokio::time::sleep;

use crate::support::{Fixture, RawClient, message, receiver, sender};

/// A client with both links to the queue `in`, whose dead letters go to `dead`.
pub struct Scenario {
    pub fixture: Fixture,
    pub client: RawClient,
    pub sender: u16,
    pub receiver: u16,
}

impl Scenario {
    pub async fn with(settings: QueueSettings) -> Self {
        Self::on(Fixture::start().await, settings).await
    }

    pub async fn on(fixture: Fixture, settings: QueueSettings) -> Self {
        let admin = fixture.native.admin();
        admin.create_queue("dead", QueueSettings::default()).await.unwrap();
        admin
            .create_queue("in", QueueSettings { dead_letter: Some("dead".into()), ..settings })
            .await
            .unwrap();
        let mut client = fixture.connect().await;
        let sender = client.attach(sender("in")).await.unwrap();
        let receiver = client.attach(receiver("in")).await.unwrap();
        Self { fixture, client, sender, receiver }
    }

    pub async fn start(bodies: &[&str]) -> Self {
        let mut test = Self::with(QueueSettings::default()).await;
        for body in bodies {
            test.send(&message(body)).await;
        }
        test
    }

    pub async fn send(&mut self, message: &Message) {
        assert_eq!(self.client.send(self.sender, message).await, DeliveryState::Accepted);
    }

    pub async fn drain(&mut self, credit: u32) -> Vec<Received> {
        self.client.drain(self.receiver, credit).await
    }

    pub async fn attach_again(&mut self, attach: Attach) {
        self.client.detach(self.receiver).await;
        self.receiver = self.client.attach(attach).await.unwrap();
    }

    pub async fn lose_connection(&mut self) {
        self.client = self.fixture.connect().await;
        self.fixture.gateway.until_metric("phalanx_amqp10_links", 0).await;
        self.receiver = self.client.attach(receiver("in")).await.unwrap();
    }

    /// In settle mode `first`, which takes no answer.
    pub async fn settle_first(&mut self, received: &Received, state: Option<DeliveryState>) {
        let disposition = Disposition {
            role: Role::Receiver,
            first: received.id,
            settled: true,
            state,
            ..Disposition::default()
        };
        self.client.write(Frame::new(received.link, disposition)).await;
    }

    pub async fn dead_letter(&mut self) -> Message {
        let link = self.client.attach(receiver("dead")).await.unwrap();
        self.client.flow(link, 1, false).await;
        self.client.receive(link).await.message
    }
}

pub fn bodies(received: &[Received]) -> Vec<&str> {
    let texts = received.iter().map(|one| match &one.message.body {
        Body::Data(parts) => str::from_utf8(&parts[0]).unwrap(),
        other => panic!("{other:?}"),
    });
    texts.collect()
}

/// Each body with its delivery count.
pub fn counted(received: &[Received]) -> Vec<(&str, u32)> {
    let counts = received.iter().map(|one| one.message.header.as_ref().unwrap().delivery_count);
    bodies(received).into_iter().zip(counts).collect()
}

pub fn modified(delivery_failed: bool, undeliverable_here: bool, message_annotations: Map) -> DeliveryState {
    DeliveryState::Modified { delivery_failed, undeliverable_here, message_annotations }
}

pub fn from_source(source: Source) -> Attach {
    Attach { source: Some(source), ..receiver("") }
}

#[tokio::test(start_paused = true)]
async fn each_outcome_has_its_effect_and_only_failures_count() {
    let mut test = Scenario::start(&["accepted", "rejected", "released", "modified", "failed", "none"]).await;
    let outcomes = [
        Some(DeliveryState::Accepted),
        Some(DeliveryState::Rejected(Some(Error::new("app:bad", "no street")))),
        Some(DeliveryState::Released),
        Some(modified(false, false, Map::new())),
        Some(modified(true, false, Map::new())),
        None,
    ];
    for (received, outcome) in test.drain(9).await.iter().zip(outcomes) {
        test.settle_first(received, outcome).await;
    }
    assert_eq!(counted(&test.drain(9).await), [("released", 0), ("modified", 0), ("failed", 1), ("none", 1)]);
    let annotations = test.dead_letter().await.message_annotations;
    assert_eq!(annotations.get("x-opt-dead-letter-cause"), Some(&"app:bad: no street".into()));
}

#[tokio::test(start_paused = true)]
async fn the_default_outcome_removes_only_what_the_client_has_settled() {
    let mut test = Scenario::start(&["settled", "open"]).await;
    let source = Source { default_outcome: Some(DeliveryState::Accepted), ..Source::new("in") };
    test.attach_again(from_source(source)).await;
    let received = test.drain(2).await;
    test.settle_first(&received[0], None).await;
    test.lose_connection().await;
    assert_eq!(counted(&test.drain(9).await), [("open", 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_annotations_of_outcomes_add_up() {
    let mut test = Scenario::start(&["a"]).await;
    for (name, value) in [("x-a", 1), ("x-b", 2), ("x-b", 3)] {
        let received = test.drain(1).await;
        let annotations = Map::new().with(Value::symbol(name), value);
        test.client.settle(&received[0], modified(false, false, annotations)).await;
    }
    let expected = Map::new().with(Value::symbol("x-a"), 1).with(Value::symbol("x-b"), 3);
    assert_eq!(test.drain(1).await[0].message.message_annotations, expected);
    let stored = test.fixture.native.admin().peek("in", Peek::default()).await.unwrap().messages.remove(0);
    assert_eq!(
        stored.message.headers["phalanx-amqp10-annotations"],
        &b"\xc1\x0f\x04\xa3\x03x-aT\x01\xa3\x03x-bT\x03"[..]
    );
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_undeliverable_here_goes_only_to_other_links() {
    let mut test = Scenario::start(&["a", "b"]).await;
    let received = test.drain(1).await;
    test.client.settle(&received[0], modified(true, true, Map::new())).await;
    assert_eq!(bodies(&test.drain(9).await), ["b"]);
    let other = test.client.attach(receiver("in")).await.unwrap();
    test.client.flow(other, 1, false).await;
    assert_eq!(bodies(&[test.client.receive(other).await]), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_stays_with_its_link_and_returns_when_that_ends() {
    let mut test = Scenario::with(QueueSettings { exclusive: true, ..QueueSettings::default() }).await;
    test.send(&message("a")).await;
    assert_eq!(counted(&test.drain(1).await), [("a", 0)]);
    sleep(Duration::from_secs(50)).await;
    assert!(test.drain(1).await.is_empty());
    test.attach_again(receiver("in")).await;
    assert_eq!(counted(&test.drain(1).await), [("a", 0)]);
    test.lose_connection().await;
    assert_eq!(counted(&test.drain(1).await), [("a", 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_settled_link_removes_only_what_it_has_credit_for() {
    let mut test = Scenario::start(&["a", "b"]).await;
    test.attach_again(Attach { snd_settle_mode: SenderSettleMode::Settled, ..receiver("in") }).await;
    assert_eq!(bodies(&test.drain(1).await), ["a"]);
    test.lose_connection().await;
    assert_eq!(counted(&test.drain(9).await), [("b", 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_browser_sees_each_waiting_message_once_and_takes_none() {
    let mut test = Scenario::start(&["leased", "a", "b"]).await;
    test.drain(1).await;
    let source = Source { distribution_mode: Some("copy".into()), ..Source::new("in") };
    let browser = test.client.attach(from_source(source)).await.unwrap();
    let first = test.client.drain(browser, 1).await;
    assert_eq!(test.client.settle(&first[0], DeliveryState::Accepted).await, DeliveryState::Accepted);
    assert_eq!(bodies(&test.client.drain(browser, 9).await), ["b"]);
    test.client.flow(browser, 1, false).await;
    test.send(&message("c")).await;
    assert_eq!(bodies(&[test.client.receive(browser).await]), ["c"]);
    assert_eq!(counted(&test.drain(9).await), [("a", 0), ("b", 0), ("c", 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_learns_that_its_queue_was_deleted() {
    let mut test = Scenario::start(&[]).await;
    test.fixture.native.admin().delete_queue("in").await.unwrap();
    assert_eq!(test.client.detached(test.receiver).await.unwrap().condition, "amqp:resource-deleted");
}

#[tokio::test(start_paused = true)]
async fn a_settled_link_does_not_remove_a_message_that_is_too_large_for_it() {
    let large = "x".repeat(1000);
    let mut test = Scenario::start(&["a", &large, "b"]).await;
    let settled = Attach { snd_settle_mode: SenderSettleMode::Settled, ..receiver("in") };
    let link = test.client.attach(Attach { max_message_size: Some(500), ..settled }).await.unwrap();
    test.client.flow(link, 9, false).await;
    assert_eq!(test.client.detached(link).await.unwrap().condition, "amqp:link:message-size-exceeded");
    assert_eq!(bodies(&test.drain(9).await), [&large, "b"]);
}

#[tokio::test(start_paused = true)]
async fn accepts_that_trickle_in_take_effect_also_if_the_connection_is_lost_at_once() {
    let mut test = Scenario::start(&["done"; 30]).await;
    test.send(&message("open")).await;
    for received in &test.drain(31).await[..30] {
        test.settle_first(received, Some(DeliveryState::Accepted)).await;
        tokio::task::yield_now().await;
    }
    test.lose_connection().await;
    assert_eq!(bodies(&test.drain(31).await), ["open"]);
}

#[tokio::test(start_paused = true)]
async fn large_annotations_end_no_link_and_those_beyond_the_limit_leave_a_reason() {
    let mut test = Scenario::start(&["a"]).await;
    let stack = Value::from("s".repeat(40_000));
    let mut received = test.drain(1).await.remove(0);
    for name in ["x-stack", "x-2", "x-3", "x-4", "x-5", "x-6", "x-7"] {
        let fits = name != "x-7";
        let mut added = Map::new();
        added.push(Value::symbol(name), stack.clone());
        test.settle_first(&received, Some(modified(true, false, added))).await;
        received = test.drain(1).await.remove(0);
        let annotations = &received.message.message_annotations;
        assert!(annotations.get("x-stack") == Some(&stack));
        assert_eq!(annotations.get("x-opt-annotations-refused").is_none(), fits);
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_its_outcome_and_a_browser_outlast_a_long_outage() {
    let mut test = Scenario::start(&["before"]).await;
    let held = test.drain(1).await.remove(0);
    let copies = Source { distribution_mode: Some("copy".into()), ..Source::new("dead") };
    let browser = test.client.attach(from_source(copies)).await.unwrap();
    test.client.flow(browser, 1, false).await;
    test.client.flow(test.receiver, 1, false).await;
    test.fixture.broker.crash().await;
    test.settle_first(&held, Some(DeliveryState::Rejected(None))).await;
    for _ in 0..10 {
        sleep(Duration::from_secs(10)).await;
        test.client.write(Frame::default()).await;
    }
    test.fixture.broker.restart().await.unwrap();
    test.fixture.native.send("in", ["after"]).await.unwrap();
    assert_eq!(bodies(&[test.client.receive(test.receiver).await]), ["after"]);
    assert_eq!(bodies(&[test.client.receive(browser).await]), ["before"]);
}

#[tokio::test(start_paused = true)]
async fn rejected_messages_do_not_fill_their_queue() {
    let mut test = Scenario::start(&["m"; 10]).await;
    let admin = test.fixture.native.admin();
    let settings = QueueSettings { length_max: Some(10), ..QueueSettings::default() };
    admin.update_queue("in", settings, None).await.unwrap();
    for received in test.drain(10).await {
        test.client.settle(&received, DeliveryState::Rejected(None)).await;
    }
    assert_eq!(admin.queue_info("in").await.unwrap().parked, 1);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(admin.queue_info("in/$deadletterqueue").await.unwrap().ready, 9);
    test.fixture.native.send("in", ["m"; 9]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_is_parked_if_the_dead_letter_queue_is_for_other_reasons() {
    let dead_letter_on = vec![DeadLetterReason::MaxDeliveries];
    let mut test = Scenario::with(QueueSettings { dead_letter_on, ..QueueSettings::default() }).await;
    test.send(&message("m")).await;
    let received = test.drain(1).await;
    test.client.settle(&received[0], DeliveryState::Rejected(None)).await;
    assert_eq!(test.fixture.native.admin().queue_info("in").await.unwrap().parked, 1);
}

#[tokio::test(start_paused = true)]
async fn without_a_dead_letter_queue_rejected_and_exhausted_messages_are_parked() {
    let mut test = Scenario::start(&["rejected", "failing"]).await;
    let admin = test.fixture.native.admin();
    admin.update_queue("in", QueueSettings::default(), None).await.unwrap();
    let received = test.drain(1).await;
    let answer = test.client.settle(&received[0], DeliveryState::Rejected(None)).await;
    assert_eq!(answer, DeliveryState::Rejected(None));
    for _ in 0..20 {
        let received = test.drain(1).await;
        test.client.settle(&received[0], modified(true, false, Map::new())).await;
    }
    assert!(test.drain(1).await.is_empty());
    assert_eq!(admin.queue_info("in").await.unwrap().parked, 2);
}

#[tokio::test(start_paused = true)]
async fn links_that_wait_at_the_limit_of_a_link_or_connection_are_told_so() {
    let Scenario { fixture, mut client, receiver: greedy, .. } = Scenario::start(&[]).await;
    for _ in 0..132 {
        fixture.native.send("in", ["m"; 1000]).await.unwrap();
    }
    let satisfied = client.attach(receiver("in")).await.unwrap();
    for (link, credit) in [(greedy, 70_000), (satisfied, 65_536)] {
        client.flow(link, credit, false).await;
        for _ in 0..65_536 {
            client.receive(link).await;
        }
    }
    let third = client.attach(receiver("in")).await.unwrap();
    let mut browser = receiver("in");
    browser.source.as_mut().unwrap().distribution_mode = Some("copy".into());
    let browser = client.attach(browser).await.unwrap();
    client.flow(third, 1, false).await;
    client.flow(browser, 1, false).await;
    client.idle(Duration::from_secs(25 * 60)).await;
    for (link, reason) in [(third, "connection"), (browser, "connection"), (greedy, "limit of 65536")] {
        let error = client.detached(link).await.unwrap();
        assert_eq!(error.condition.to_string(), "amqp:resource-limit-exceeded");
        assert!(format!("{error:?}").contains(reason), "{error:?}");
    }
    assert_eq!(fixture.native.admin().queue_info("in").await.unwrap().leased, 65_536);
}
