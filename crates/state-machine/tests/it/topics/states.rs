//! A subscription's backlog has the states that it would have in a queue, although nobody receives.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    CommandKind, DeliveryOptions, NewMessage, PutQueue, QueueKind, QueueSettings, Receive, Seek, Send,
    Source, Tick, TopicPosition, TopicPositionKind,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{FANOUT_MAX, PULLED_AHEAD_MAX, PULLS_PER_COMMAND_MAX};
use phalanx_state_machine::machine::{MachineKind, MessageState, PeekQuery};
use phalanx_state_machine::reply::Reply;

use crate::support::{Driver, Rows, id};

const TOPIC: u64 = 1;
const QUEUE: u64 = 2;
const SUBSCRIPTION: u64 = 3;

/// A queue and a subscription with the same settings, which get the same messages.
struct Pair {
    driver: Driver,
    version: u64,
}

fn put(uid: u64, version: u64, settings: &QueueSettings) -> CommandKind {
    let kind = match uid {
        TOPIC => QueueKind::Topic,
        QUEUE => QueueKind::Queue,
        _ => QueueKind::Subscription,
    };
    let source = (uid >= SUBSCRIPTION).then(|| Source { topic: TOPIC, ..Source::default() });
    let name = format!("q{uid}");
    let settings = settings.clone();
    CommandKind::PutQueue(PutQueue {
        uid,
        name,
        version,
        kind: kind.into(),
        source,
        settings,
        ..PutQueue::default()
    })
}

fn timed(delay_ms: u64, ttl_ms: u64) -> DeliveryOptions {
    DeliveryOptions { delay_ms: (delay_ms != 0).then_some(delay_ms), ttl_ms, ..DeliveryOptions::default() }
}

impl Pair {
    fn new(settings: &QueueSettings) -> Self {
        let mut pair = Self { driver: Driver::new(MachineKind::Shard(1)), version: 0 };
        pair.driver.one(put(TOPIC, 1, &QueueSettings { retain_ms: 60_000, ..QueueSettings::default() }));
        pair.set(settings);
        pair
    }

    fn set(&mut self, settings: &QueueSettings) {
        self.version += 1;
        for uid in [QUEUE, SUBSCRIPTION] {
            assert_eq!(self.driver.one(put(uid, self.version, settings)), Reply::Done);
        }
    }

    fn send(&mut self, count: usize, options: &DeliveryOptions) {
        let options = (*options != DeliveryOptions::default()).then(|| Box::new(*options));
        let messages = vec![NewMessage { options, ..NewMessage::default() }; count];
        let send = |uid| CommandKind::Send(Send { uid, messages: messages.clone(), ..Send::default() });
        let replies = self.driver.apply(vec![send(TOPIC), send(QUEUE)]).replies;
        assert!(replies.iter().all(|reply| matches!(reply, Reply::Sent(_))));
    }

    /// Ticks only when the machine asks for it, as a leader does.
    fn wait(&mut self, ms: u64) {
        self.driver.now_ms += ms;
        while self.driver.machine.next_due_ms().is_some_and(|due_ms| due_ms <= self.driver.now_ms) {
            self.driver.one(CommandKind::Tick(Tick {}));
        }
    }

    fn assert_same(&self) {
        let machine = &self.driver.machine;
        let views = |uid| {
            let info = machine.queue_info(uid).unwrap();
            let query = PeekQuery { from: 0, group: None, count_max: 100, bytes_max: u64::MAX };
            let peeked = machine.peek(uid, &query).unwrap().messages.into_iter();
            let states: Vec<_> =
                peeked.map(|seen| (seen.sequence, matches!(seen.state, MessageState::Ready))).collect();
            let delayed = machine.delayed_page(uid, (0, 0), &query).unwrap().messages.len();
            let has_offered = machine.queue_activity(uid).next().unwrap().has_offered;
            (info.ready_count, info.delayed_count, info.expired_total, states, delayed, has_offered)
        };
        assert_eq!(views(SUBSCRIPTION), views(QUEUE), "at {} ms", self.driver.now_ms);
    }

    fn follow(&mut self, steps: usize) {
        for _ in 0..steps {
            self.wait(10);
            self.assert_same();
        }
        invariants::check(&self.driver.machine).unwrap();
    }
}

#[test]
fn each_mixture_of_delays_and_times_to_live_looks_as_in_a_queue() {
    let kinds = [timed(0, 0), timed(0, 25), timed(0, 45), timed(35, 0), timed(15, 15)];
    for (delay_ms, ttl_ms) in [(0, 0), (25, 0), (0, 55), (25, 35)] {
        for mixture in 0..kinds.len().pow(4) {
            let mut pair = Pair::new(&QueueSettings { delay_ms, ttl_ms, ..QueueSettings::default() });
            for position in 0..4 {
                pair.send(1, &kinds[mixture / kinds.len().pow(position) % kinds.len()]);
                pair.assert_same();
                pair.wait(1);
            }
            pair.follow(8);
        }
    }
}

#[test]
fn a_backlog_expires_while_a_consumer_holds_a_message() {
    let mut pair = Pair::new(&QueueSettings { ttl_ms: 15, ..QueueSettings::default() });
    pair.send(3, &timed(0, 0));
    for uid in [QUEUE, SUBSCRIPTION] {
        let receive = Receive { uid, consumer: id(1), request: id(1), messages_max: 1, ..Receive::default() };
        pair.driver.one(CommandKind::Receive(receive));
    }
    pair.follow(3);
}

#[test]
fn messages_under_a_shorter_time_to_live_expire_behind_earlier_ones() {
    let mut pair = Pair::new(&QueueSettings::default());
    for ttl_ms in [45, 15] {
        pair.send(3, &timed(0, 0));
        pair.set(&QueueSettings { ttl_ms, ..QueueSettings::default() });
    }
    pair.send(3, &timed(0, 0));
    pair.follow(6);
}

#[test]
fn a_delayed_message_is_found_behind_a_long_backlog_after_a_restart_and_a_seek() {
    let mut pair = Pair::new(&QueueSettings::default());
    for _ in 0..2 * PULLS_PER_COMMAND_MAX / 1_024 {
        pair.send(1_024, &timed(0, 0));
    }
    pair.send(1, &timed(1_000, 0));
    let mut rows = Rows::default();
    rows.checkpoint(&mut pair.driver.machine, true);
    let loaded = rows.load(MachineKind::Shard(1)).unwrap();
    assert_eq!(loaded.digest(), pair.driver.machine.digest());
    pair.driver.machine = loaded;
    pair.follow(1);
    let position = TopicPosition { kind: Some(TopicPositionKind::Sequence(1)) };
    pair.driver.one(CommandKind::Seek(Seek { uid: SUBSCRIPTION, position }));
    pair.follow(1);
}

#[test]
fn a_backlog_that_expires_in_order_stays_in_the_topic() {
    let mut pair = Pair::new(&QueueSettings::default());
    for _ in 0..3 {
        pair.send(100, &timed(0, 1_000));
        pair.follow(1);
    }
    assert_eq!(pair.driver.machine.unpulled_count(SUBSCRIPTION), 299);
}

#[test]
fn the_subscriptions_of_a_topic_share_the_work_and_the_memory_of_pulling_ahead() {
    const COUNT: u64 = 4_096;
    let mut pair = Pair::new(&QueueSettings::default());
    let others = (1..COUNT).map(|number| {
        let CommandKind::PutQueue(put) = put(SUBSCRIPTION + number, 1, &QueueSettings::default()) else {
            unreachable!()
        };
        let source = Some(Source { topic: TOPIC, pattern: "other".into(), ..Source::default() });
        CommandKind::PutQueue(PutQueue { source, ..put })
    });
    pair.driver.apply(others.collect());
    pair.send(1_024, &timed(0, 0));
    pair.send(1_024, &timed(1_000, 0));
    let pulled = |pair: &Pair| 2_048 - pair.driver.machine.unpulled_count(SUBSCRIPTION);
    assert_eq!(pulled(&pair), FANOUT_MAX as u64 / COUNT);
    pair.wait(0);
    assert_eq!(pulled(&pair), PULLED_AHEAD_MAX / COUNT);
}

#[test]
fn below_its_level_a_subscription_pulls_nothing_ahead() {
    let mut driver = Driver::new(MachineKind::Shard(1));
    driver.level = Feature::BacklogStates.level() - 1;
    driver.one(put(TOPIC, 1, &QueueSettings::default()));
    let mut pair = Pair { driver, version: 0 };
    pair.set(&QueueSettings::default());
    pair.send(1, &timed(1_000, 0));
    assert_eq!(pair.driver.machine.unpulled_count(SUBSCRIPTION), 1);
}
