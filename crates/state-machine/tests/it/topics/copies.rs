//! Filters with `copy`, compared with a list of expected messages for each subscription.

use std::collections::VecDeque;

use phalanx_state_machine::command::{
    CreateQueue, DeleteMessages, MoveMessages, RaiseLevel, Transfer, TransferMessage, UpdateQueue,
};
use phalanx_state_machine::reply::Rejection;

use super::*;
use crate::catalog::started;

/// The header `n` of what a subscription gets for a message with this `n`.
type Outcome = fn(u64) -> Vec<u64>;

const FILTERS: [(&str, Outcome); 5] = [
    ("", |n| vec![n]),
    ("true; copy if true set $n = $n * 100", |n| vec![n, n * 100]),
    ("$N % 2 = 0", |n| if n % 2 == 0 { vec![n] } else { vec![] }),
    ("$n % 2 = 0; copy if $n % 2 = 1 set $n = $n + 500", |n| vec![n + n % 2 * 500]),
    ("false; copy if @group = 'g' set $n = 0; copy if @group = 'g'", |n| {
        if n % 3 == 0 { vec![0, n] } else { vec![] }
    }),
];

struct Shard {
    driver: Driver,
    rows: Rows,
}

fn numbered(n: u64) -> NewMessage {
    let headers = [("n".to_owned(), n.to_string().into())].into();
    let mut payload = Shown { body: "body".into(), headers, ..Shown::default() }.encode_to_vec();
    let group = if n.is_multiple_of(3) { "g" } else { "" }.to_owned();
    prost::encoding::string::encode(4, &group, &mut payload);
    // A field that filters do not see.
    prost::encoding::string::encode(8, &"trace".to_owned(), &mut payload);
    NewMessage { payload: payload.into(), group: group.into(), ..NewMessage::default() }
}

/// Moves a message to a subscription, from a queue of another shard.
fn moved(uid: u64, n: u64) -> CommandKind {
    let NewMessage { payload, group, .. } = numbered(n);
    let messages = vec![TransferMessage { sequence: n, payload, group, ..TransferMessage::default() }];
    CommandKind::Transfer(Transfer {
        uid,
        source: 99,
        messages,
        from_queue: true,
        refusal_is_final: false,
        inbox_epoch: 0,
    })
}

impl Shard {
    fn new(settings: QueueSettings) -> Self {
        let CommandKind::PutQueue(topic) = put(TOPIC, 1, None) else { unreachable!() };
        let mut shard = Self { driver: Driver::new(KIND), rows: Rows::default() };
        assert_eq!(shard.apply(CommandKind::PutQueue(PutQueue { settings, ..topic })), Reply::Done);
        shard
    }

    fn apply(&mut self, command: CommandKind) -> Reply {
        let reply = self.driver.one(command);
        invariants::check(&self.driver.machine).unwrap();
        reply
    }

    fn subscribe(&mut self, uid: u64, filter: &str) {
        assert_eq!(self.apply(put(uid, self.driver.index, Some(("", filter)))), Reply::Done);
    }

    fn publish(&mut self, messages: Vec<NewMessage>) -> Reply {
        self.apply(CommandKind::Send(Send { uid: TOPIC, messages, ..Send::default() }))
    }

    fn take(&mut self, uid: u64) -> Option<u64> {
        let request = id(self.driver.index);
        let receive =
            Receive { uid, consumer: id(1), request, messages_max: 1, auto_ack: true, ..Receive::default() };
        let Reply::Received { deliveries, .. } = self.apply(CommandKind::Receive(receive)) else { panic!() };
        let Payload::Resident(payload) = &deliveries.first()?.payload else { panic!() };
        let shown = Shown::decode(payload.clone()).unwrap();
        assert!(shown.body == "body" && payload.ends_with(b"trace"));
        Some(std::str::from_utf8(&shown.headers["n"]).unwrap().parse().unwrap())
    }

    fn drain(&mut self, uid: u64) -> Vec<u64> {
        std::iter::from_fn(|| self.take(uid)).collect()
    }

    fn reload(&mut self) {
        self.rows.checkpoint(&mut self.driver.machine, true);
        let loaded = self.rows.load(KIND).unwrap();
        assert_eq!(loaded.digest(), self.driver.machine.digest());
        self.driver.machine = loaded;
    }
}

#[test]
fn each_subscription_gets_in_order_what_its_filter_made_and_once_what_was_moved_to_it() {
    for seed in 0..200 {
        let mut random = Rng::new(seed);
        let mut shard = Shard::new(QueueSettings::default());
        let mut model: BTreeMap<u64, (Outcome, VecDeque<u64>)> = BTreeMap::new();
        for step in 0..STEPS {
            let uid = 2 + random.below(4);
            match random.below(10) {
                0..2 => {
                    let (filter, outcome) = *random.pick(&FILTERS);
                    shard.subscribe(uid, filter);
                    model.entry(uid).or_insert((outcome, VecDeque::new())).0 = outcome;
                }
                2..4 => {
                    let numbers = step * 4..=step * 4 + random.below(4);
                    let reply = shard.publish(numbers.clone().map(numbered).collect());
                    assert!(
                        matches!(reply, Reply::Sent(sent) if sent.count as usize == numbers.clone().count())
                    );
                    for (outcome, expected) in model.values_mut() {
                        expected.extend(numbers.clone().flat_map(*outcome));
                    }
                }
                4 => shard.reload(),
                5 => {
                    let Some((_, expected)) = model.get_mut(&uid) else { continue };
                    // The source's numbers rise only for each target.
                    let n = 100_000 * uid + step;
                    expected.push_back(n);
                    assert_eq!(shard.apply(moved(uid, n)), Reply::Transferred { through: n });
                    if random.chance(30) {
                        shard.reload();
                    }
                    assert_eq!(shard.apply(moved(uid, n)), Reply::Transferred { through: n }, "repeated");
                }
                _ => {
                    let Some((_, expected)) = model.get_mut(&uid) else { continue };
                    assert_eq!(shard.take(uid), expected.pop_front(), "seed {seed}");
                }
            }
        }
        for (uid, (_, expected)) in model {
            assert_eq!(expected, shard.drain(uid), "seed {seed}");
        }
        shard.reload();
    }
}

#[test]
fn a_replay_does_not_see_the_copies_of_another_subscription() {
    let mut shard = Shard::new(QueueSettings { retain_ms: 60_000, ..QueueSettings::default() });
    let position = TopicPosition { kind: Some(TopicPositionKind::Earliest(true)) };
    let rewind = |uid| CommandKind::Seek(Seek { uid, position: position.clone() });
    shard.subscribe(2, FILTERS[1].0);
    shard.publish(vec![numbered(1), numbered(2)]);
    assert!(matches!(shard.apply(rewind(2)), Reply::Rejected(_)));
    shard.apply(CommandKind::DropQueue(DropQueue { uid: 2, inboxes_digest: None }));
    shard.reload();
    shard.subscribe(3, "");
    shard.apply(rewind(3));
    let task = shard.driver.machine.next_replay(0).unwrap();
    let matches = vec![ChunkMatches { chunk: 0, bits: u64::MAX }];
    shard.apply(CommandKind::Replay(Replay {
        uid: 3,
        version: task.version,
        from: task.from,
        end: task.end,
        matches,
    }));
    assert_eq!(shard.drain(3), [1, 2]);
}

#[test]
fn copies_are_scheduled_and_cancelled_with_their_original() {
    let mut shard = Shard::new(QueueSettings { keep_scheduled: true, ..QueueSettings::default() });
    shard.subscribe(2, FILTERS[1].0);
    let later = DeliveryOptions { delay_ms: Some(500), ..DeliveryOptions::default() };
    shard.publish([1, 2].map(|n| NewMessage { options: Some(Box::new(later)), ..numbered(n) }).into());
    shard.reload();
    shard.apply(CommandKind::CancelScheduled(DeleteMessages {
        uid: TOPIC,
        sequences: vec![1],
        end_reason: 0,
    }));
    assert_eq!(shard.take(2), None);
    shard.driver.now_ms += 500;
    assert_eq!(shard.drain(2), [2, 200]);
}

#[test]
fn a_publish_whose_copies_pass_a_limit_is_refused_whole() {
    let mut shard = Shard::new(QueueSettings { length_max: 300, ..QueueSettings::default() });
    shard.subscribe(2, &format!("false{}", "; copy if true".repeat(1_000)));
    assert!(matches!(shard.publish(vec![numbered(1)]), Reply::Rejected(Rejection::QueueFull(_))));
    let reply = shard.publish(vec![numbered(1); 200]);
    assert!(matches!(reply, Reply::Rejected(Rejection::Invalid(why)) if why.contains("smaller batches")));
    assert_eq!(shard.take(2), None);
}

#[test]
fn the_catalog_refuses_copies_below_their_level_and_with_compaction() {
    let mut driver = started(2);
    let named = |name: &str, kind: QueueKind| CreateQueue {
        namespace: "default".into(),
        name: name.into(),
        kind: kind.into(),
        ..CreateQueue::default()
    };
    let subscribe = |topic: &str| {
        CommandKind::CreateQueue(CreateQueue {
            topic: topic.into(),
            filter: FILTERS[1].0.into(),
            ..named(&format!("{topic}/s"), QueueKind::Subscription)
        })
    };
    let says = |reply, cause: &str| matches!(reply, Reply::Rejected(why) if why.to_string().contains(cause));
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 8 }));
    driver.one(CommandKind::CreateQueue(named("t", QueueKind::Topic)));
    assert!(says(driver.one(subscribe("t")), "feature level 9"));
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 9 }));
    assert!(!matches!(driver.one(subscribe("t")), Reply::Rejected(_)));

    let settings = QueueSettings { compact: true, tombstone_ms: 1_000, ..QueueSettings::default() };
    driver.one(CommandKind::CreateQueue(CreateQueue {
        settings: settings.clone(),
        ..named("c", QueueKind::Topic)
    }));
    assert!(says(driver.one(subscribe("c")), "`copy`"));
    let CreateQueue { namespace, name, kind, .. } = named("t", QueueKind::Topic);
    let compact = UpdateQueue { namespace, name, kind, settings, ..UpdateQueue::default() };
    assert!(says(driver.one(CommandKind::UpdateQueue(compact)), "`copy`"));
}

#[test]
fn the_inbox_of_moved_messages_takes_no_transfer_of_a_binding() {
    let mut shard = Shard::new(QueueSettings::default());
    shard.subscribe(2, "");
    shard.apply(moved(2, 7));
    let CommandKind::Transfer(transfer) = moved(2, 8) else { unreachable!() };
    let of_binding = CommandKind::Transfer(Transfer { from_queue: false, ..transfer });
    assert_eq!(shard.apply(of_binding), Reply::Rejected(Rejection::QueueGone));
    assert_eq!(shard.drain(2), [7]);
}

#[test]
fn a_full_or_compacted_topic_takes_no_moved_message() {
    let mut full = Shard::new(QueueSettings { length_max: 1, ..QueueSettings::default() });
    full.subscribe(2, "");
    full.publish(vec![numbered(1)]);
    assert!(matches!(full.apply(moved(2, 7)), Reply::Rejected(Rejection::QueueFull(_))));
    assert_eq!(full.drain(2), [1]);
    // The topic keeps the first one until its lease is over.
    full.driver.now_ms += 3_600_000;
    assert_eq!(full.take(2), None);
    full.apply(moved(2, 7));
    assert_eq!(full.drain(2), [7]);
    let mut compacted = Shard::new(QueueSettings { compact: true, ..QueueSettings::default() });
    compacted.subscribe(2, "");
    assert_eq!(compacted.apply(moved(2, 7)), Reply::Rejected(Rejection::QueueGone));
}

#[test]
fn moves_to_and_from_a_subscription_need_their_level() {
    for (level, expected) in [(8, [1, 2]), (9, [2, 7])] {
        let mut shard = Shard { driver: Driver::new(KIND), rows: Rows::default() };
        shard.driver.level = level;
        shard.apply(put(TOPIC, 1, None));
        shard.subscribe(2, "");
        // With a priority, all are pulled at once.
        let options = Some(Box::new(DeliveryOptions { priority: 1, ..DeliveryOptions::default() }));
        shard.publish([0, 1, 2].map(|n| NewMessage { options: options.clone(), ..numbered(n) }).into());
        assert_eq!(shard.take(2), Some(0));
        shard.apply(CommandKind::MoveMessages(MoveMessages { uid: 2, target: 99, sequences: vec![2] }));
        shard.apply(moved(2, 7));
        shard.reload();
        assert_eq!(shard.drain(2), expected);
    }
}
