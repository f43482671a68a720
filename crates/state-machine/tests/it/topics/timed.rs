//! Delays and expiry of a topic's messages: each subscription has its own, and a binding keeps them.

use phalanx_levels::{Feature, LEVEL};
use phalanx_state_machine::command::{
    Backlog, CommandKind, DeliveryOptions, Inbox, NewMessage, ParkUndeliverable, PutQueue, QueueKind,
    QueueSettings, Receive, Seek, Send, Source, Tick, TopicPosition, TopicPositionKind,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{EARLIER_TTLS_MAX, PULLS_PER_COMMAND_MAX};
use phalanx_state_machine::machine::{MachineKind, TransferRoute};
use phalanx_state_machine::reply::{LeaveReason, Payload, Reply};

use crate::support::{Driver, Rows, id};

const TOPIC: u64 = 1;
const PLAIN: u64 = 2;
const DELAYED: u64 = 3;
const BINDING: u64 = 4;
const TARGET: u64 = 5;

struct World {
    driver: Driver,
    rows: Rows,
    requests: u64,
}

impl World {
    /// A topic with a subscription, one with settings of its own, and a queue that it feeds.
    fn new(settings: QueueSettings) -> Self {
        Self::at_level(LEVEL, settings)
    }

    fn at_level(level: u32, settings: QueueSettings) -> Self {
        let mut driver = Driver::new(MachineKind::Shard(1));
        driver.level = level;
        let source = |target| Some(Source { topic: TOPIC, target, ..Source::default() });
        let put = |uid, kind: QueueKind, source, settings| {
            let kind = kind.into();
            CommandKind::PutQueue(PutQueue {
                uid,
                name: format!("/{uid}"),
                version: 1,
                kind,
                source,
                settings,
                ..PutQueue::default()
            })
        };
        let none = QueueSettings::default;
        let kinds = vec![
            put(TOPIC, QueueKind::Topic, None, none()),
            put(PLAIN, QueueKind::Subscription, source(0), none()),
            put(DELAYED, QueueKind::Subscription, source(0), settings),
            put(TARGET, QueueKind::Queue, None, none()),
            CommandKind::OpenInbox(Inbox { uid: TARGET, binding: BINDING }),
            put(BINDING, QueueKind::Binding, source(TARGET), none()),
        ];
        assert!(driver.apply(kinds).replies.iter().all(|reply| *reply == Reply::Done));
        Self { driver, rows: Rows::default(), requests: 0 }
    }

    fn publish(&mut self, text: &'static str, terms: DeliveryOptions) {
        let terms = (terms != DeliveryOptions::default()).then(|| Box::new(terms));
        let message = NewMessage { payload: text.into(), options: terms, ..NewMessage::default() };
        let send = Send { uid: TOPIC, messages: vec![message], ..Send::default() };
        assert!(matches!(self.driver.one(CommandKind::Send(send)), Reply::Sent(_)));
    }

    /// What a consumer gets now, in order.
    fn take(&mut self, uid: u64) -> Vec<String> {
        self.requests += 1;
        let (consumer, request) = (id(1), id(self.requests));
        let receive = Receive { uid, consumer, request, messages_max: 9, ..Receive::default() };
        let Reply::Received { deliveries, .. } = self.driver.one(CommandKind::Receive(receive)) else {
            panic!("a receive is answered")
        };
        let text = |payload| match payload {
            Payload::Resident(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Payload::Spilled(_) => panic!("nothing was spilled"),
        };
        deliveries.into_iter().map(|delivery| text(delivery.payload)).collect()
    }

    /// Changes the subscription that has settings of its own.
    fn change(&mut self, settings: QueueSettings) {
        let put = PutQueue {
            uid: DELAYED,
            name: format!("/{DELAYED}"),
            version: self.driver.index + 1,
            kind: QueueKind::Subscription.into(),
            source: Some(Source { topic: TOPIC, ..Source::default() }),
            settings,
            ..PutQueue::default()
        };
        assert_eq!(self.driver.one(CommandKind::PutQueue(put)), Reply::Done);
    }

    /// Goes on with the machine that a checkpoint gives, and does all that is due.
    fn restart_and_tick(&mut self) {
        self.rows.checkpoint(&mut self.driver.machine, true);
        let loaded = self.rows.load(MachineKind::Shard(1)).unwrap();
        assert_eq!(loaded.digest(), self.driver.machine.digest());
        self.driver.machine = loaded;
        while self.driver.machine.next_due_ms().is_some_and(|due_ms| due_ms <= self.driver.now_ms) {
            self.driver.one(CommandKind::Tick(Tick {}));
        }
        invariants::check(&self.driver.machine).unwrap();
    }

    fn wait(&mut self, ms: u64) {
        self.driver.now_ms += ms;
    }
}

#[test]
fn a_delayed_message_waits_in_each_subscription_and_behind_each_binding() {
    let mut world = World::new(QueueSettings { delay_ms: 50, ..QueueSettings::default() });
    world.publish("delayed", DeliveryOptions { delay_ms: Some(100), ..DeliveryOptions::default() });
    world.publish("plain", DeliveryOptions::default());
    assert_eq!(world.take(PLAIN), ["plain"]);
    assert_eq!(world.take(TARGET), ["plain"]);
    assert!(world.take(DELAYED).is_empty(), "it delays what says nothing itself");
    world.wait(50);
    assert_eq!(world.take(DELAYED), ["plain"]);
    world.wait(49);
    assert!([PLAIN, DELAYED, TARGET].into_iter().all(|uid| world.take(uid).is_empty()));
    world.wait(1);
    for uid in [PLAIN, DELAYED, TARGET] {
        assert_eq!(world.take(uid), ["delayed"], "{uid}");
    }
}

#[test]
fn a_message_past_its_time_is_passed_over_by_each_subscription_and_by_what_a_binding_feeds() {
    let mut world = World::new(QueueSettings { ttl_ms: 50, ..QueueSettings::default() });
    world.publish("short", DeliveryOptions { ttl_ms: 10, ..DeliveryOptions::default() });
    world.publish("long", DeliveryOptions { ttl_ms: 100, ..DeliveryOptions::default() });
    world.publish("endless", DeliveryOptions::default());
    world.wait(10);
    assert_eq!(world.take(PLAIN), ["long", "endless"]);
    world.wait(40);
    assert!(world.take(DELAYED).is_empty(), "all of it is past this subscription's own time");
    world.wait(50);
    assert_eq!(world.take(TARGET), ["endless"]);
    let expired = |uid| world.driver.machine.queue_info(uid).unwrap().expired_total;
    assert_eq!([PLAIN, DELAYED, TARGET].map(expired), [1, 3, 2]);
}

#[test]
fn a_higher_priority_comes_first_in_each_subscription_and_in_what_a_binding_feeds() {
    let mut world = World::new(QueueSettings::default());
    world.publish("low", DeliveryOptions::default());
    world.publish("high", DeliveryOptions { priority: 9, ..DeliveryOptions::default() });
    world.publish("low too", DeliveryOptions::default());
    for uid in [PLAIN, DELAYED, TARGET] {
        assert_eq!(world.take(uid), ["high", "low", "low too"], "{uid}");
    }
}

#[test]
fn a_retroactive_time_to_live_follows_its_changes_and_needs_no_consumer() {
    let settings = |ttl_ms| QueueSettings { ttl_ms, ttl_retroactive: true, ..QueueSettings::default() };
    for ttl_ms in [50, 200] {
        let mut world = World::new(settings(100));
        let sent_ms = world.driver.now_ms;
        for text in ["a", "b", "c"] {
            world.publish(text, DeliveryOptions::default());
        }
        world.wait(10);
        world.publish("later", DeliveryOptions::default());
        world.driver.one(CommandKind::PutQueue(PutQueue {
            uid: DELAYED,
            version: 2,
            kind: QueueKind::Subscription.into(),
            source: Some(Source { topic: TOPIC, ..Source::default() }),
            settings: settings(ttl_ms),
            ..PutQueue::default()
        }));
        assert_eq!(world.driver.machine.next_due_ms(), Some(sent_ms + ttl_ms));
        world.wait(ttl_ms - 10);
        world.driver.one(CommandKind::Tick(Tick {}));
        assert_eq!(world.driver.machine.ready_count(DELAYED), 1);
        assert_eq!(world.take(DELAYED), ["later"]);
    }
}

fn with_ttl(ttl_ms: u64) -> QueueSettings {
    QueueSettings { ttl_ms, ..QueueSettings::default() }
}

#[test]
fn a_backlog_keeps_the_time_to_live_under_which_it_was_published() {
    let cases: [(u64, u64, &[&str]); 4] =
        [(100, 10, &["a", "b"]), (0, 10, &["a", "b"]), (10, 100, &["later"]), (10, 0, &["later"])];
    for (before_ms, after_ms, left) in cases {
        let mut world = World::new(with_ttl(before_ms));
        world.publish("a", DeliveryOptions::default());
        world.publish("b", DeliveryOptions::default());
        world.change(with_ttl(after_ms));
        world.restart_and_tick();
        world.publish("later", DeliveryOptions::default());
        world.wait(50);
        assert_eq!(world.take(DELAYED), left, "{before_ms} ms, then {after_ms} ms");
    }
}

#[test]
fn a_backlog_from_under_a_retroactive_time_to_live_follows_changes_after_that_is_disabled() {
    for (waited_ms, count) in [(99, 2), (100, 0)] {
        let mut world = World::new(QueueSettings { ttl_retroactive: true, ..with_ttl(10) });
        world.publish("a", DeliveryOptions::default());
        world.publish("b", DeliveryOptions::default());
        world.change(with_ttl(10));
        world.change(with_ttl(100));
        world.wait(waited_ms);
        world.restart_and_tick();
        assert_eq!(world.take(DELAYED).len(), count);
    }
}

#[test]
fn a_backlog_keeps_the_time_to_live_that_it_had_at_the_upgrade() {
    let upgraded = |ttl_ms| QueueSettings { targets_by_name: true, ..with_ttl(ttl_ms) };
    for (before_ms, waited_ms, count) in [(100, 99, 2), (100, 100, 0), (0, 500, 2)] {
        let mut world = World::new(QueueSettings { ttl_retroactive: true, ..with_ttl(before_ms) });
        world.publish("a", DeliveryOptions::default());
        world.publish("b", DeliveryOptions::default());
        world.restart_and_tick();
        world.change(upgraded(before_ms));
        world.change(upgraded(10));
        world.wait(waited_ms);
        world.restart_and_tick();
        assert_eq!(world.take(DELAYED).len(), count, "{waited_ms} of {before_ms} ms");
    }
}

#[test]
fn a_plain_standalone_subscription_keeps_its_attempts_and_counts_its_hops() {
    let unlimited = QueueSettings { lease_ms: 10, max_deliveries: u32::MAX, ..QueueSettings::default() };
    let mut world = World::new(unlimited.clone());
    world.publish("a", DeliveryOptions::default());
    for _ in 0..3 {
        world.wait(10);
        assert_eq!(world.take(DELAYED), ["a"]);
    }
    let dead_letter = "dead".into();
    world.change(QueueSettings { max_deliveries: 3, dead_letter, dead_letter_uid: 9, ..unlimited });
    world.wait(10);
    world.restart_and_tick();
    let page = world.driver.machine.outbox_page(TransferRoute { source: DELAYED, target: 9 }, 1, 0).unwrap();
    assert!(!page.messages[0].transfer_info.as_ref().unwrap().redriven);
}

#[test]
fn more_changes_than_a_subscription_remembers_expire_nothing_early() {
    // From this level on, it would pull these few messages, and need not remember anything.
    let mut world = World::at_level(Feature::BacklogStates.level() - 1, with_ttl(1_000));
    world.publish("a", DeliveryOptions::default());
    world.publish("b", DeliveryOptions::default());
    for ttl_ms in 1..EARLIER_TTLS_MAX as u64 + 2 {
        world.change(with_ttl(ttl_ms));
        world.publish("merged", DeliveryOptions::default());
    }
    world.wait(999);
    world.restart_and_tick();
    assert_eq!(world.take(DELAYED), ["a", "b", "merged"]);
}

#[test]
fn a_backlog_expires_by_the_times_of_its_messages_while_nobody_receives() {
    let mut world = World::new(QueueSettings::default());
    let count = PULLS_PER_COMMAND_MAX as u64 + 10;
    for _ in 0..count {
        world.publish("m", DeliveryOptions { ttl_ms: 10, ..DeliveryOptions::default() });
    }
    world.wait(10);
    world.restart_and_tick();
    assert_eq!(world.driver.machine.queue_info(PLAIN).unwrap().expired_total, count);
}

#[test]
fn a_seek_can_give_old_messages_the_whole_time_to_live_again() {
    for (waited_ms, count) in [(99, 2), (100, 0)] {
        let mut world = World::new(QueueSettings { ttl_retroactive: true, ..with_ttl(100) });
        world.publish("a", DeliveryOptions::default());
        world.publish("b", DeliveryOptions::default());
        world.wait(500);
        let backlog = Backlog { subscription: PLAIN, restart_ttl: true, ..Backlog::default() };
        let position = TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) };
        world.driver.one(CommandKind::Seek(Seek { uid: DELAYED, position }));
        world.wait(waited_ms);
        world.restart_and_tick();
        assert_eq!(world.take(DELAYED).len(), count);
    }
}

#[test]
fn a_standalone_subscription_counts_attempts_from_its_first_dead_letter_target_on() {
    let unlimited = QueueSettings { lease_ms: 10, max_deliveries: u32::MAX, ..QueueSettings::default() };
    let mut world = World::new(unlimited.clone());
    world.publish("a", DeliveryOptions::default());
    for attempt in 1..=6 {
        world.wait(10);
        assert_eq!(world.take(DELAYED), ["a"]);
        if attempt == 4 {
            // The attempt that is in flight is the first of three.
            let dead_letter = "dead".into();
            world.change(QueueSettings {
                max_deliveries: 3,
                count_all_deliveries: true,
                ttl_retroactive: true,
                dead_letter_on: LeaveReason::MaxDeliveries.bit(),
                dead_letter,
                dead_letter_uid: 9,
                ..unlimited.clone()
            });
            world.restart_and_tick();
        }
    }
    world.wait(10);
    assert!(world.take(DELAYED).is_empty());
}

#[test]
fn nothing_is_parked_while_the_dead_letter_target_is_deleted() {
    let mut world = World::new(QueueSettings {
        lease_ms: 10,
        max_deliveries: 1,
        dead_letter_uid: 9,
        dead_letter_deleted: true,
        ..QueueSettings::default()
    });
    world.publish("a", DeliveryOptions::default());
    for _ in 0..3 {
        assert_eq!(world.take(DELAYED), ["a"]);
        world.wait(10);
    }
}

#[test]
fn a_standalone_subscription_takes_back_a_dead_letter_whose_target_went_meanwhile() {
    let mut world = World::new(QueueSettings {
        lease_ms: 10,
        max_deliveries: 1,
        dead_letter_uid: 9,
        ..QueueSettings::default()
    });
    world.publish("a", DeliveryOptions::default());
    assert_eq!(world.take(DELAYED), ["a"]);
    world.wait(10);
    assert!(world.take(DELAYED).is_empty());
    world.driver.one(CommandKind::ParkUndeliverable(ParkUndeliverable {
        uid: DELAYED,
        target: 9,
        numbers: Vec::new(),
        lacks_group: false,
        is_full: false,
    }));
    assert_eq!(world.take(DELAYED), ["a"]);
}
