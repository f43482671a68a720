//! A promotion makes a working cluster of groups that stopped at any moments of a random history.

use std::collections::BTreeMap;

use phalanx_levels::LEVEL;
use phalanx_state_machine::catalog::{Draining, QueueEntry, QueueState};
use phalanx_state_machine::command::{
    Bootstrap, CommandKind, ConfirmQueue, CreateQueue, DeleteQueue, DropQueue, ForgetSources, HandOverStep,
    Inbox, LateAck, MoveMessages, MoveQueue, MoveStep, NewMessage, PutQueue, QueueKind, QueueSettings,
    Receive, Restore, RestoreNext, Send, Settle, SettleAction, SettleItem, StepMove, Tick, TokenRange,
    Transfer, TransferMessage, Transferred, UpdateQueue,
};
use phalanx_state_machine::history_gap::{HistoryGap, TOKENS_PER_EPOCH};
use phalanx_state_machine::machine::{MachineKind, TransferRoute};
use phalanx_state_machine::promotion::{self, Promotion};
use phalanx_state_machine::reply::{Delivery, Reply};
use phalanx_state_machine::restore::migrated_row;
use phalanx_state_machine::rows::queue_row_range;
use phalanx_state_machine::{invariants, limits};

use crate::catalog::{confirm, confirm_dropped, create_with, plan, row};
use crate::moves::hand_over;
use crate::restore::names_unknown_uid;
use crate::support::{Driver, Rng, Rows, env_number, id};
use crate::wild;

const SHARDS: u64 = 3;

/// The catalog and the shards, with what their leaders do between them.
struct Region {
    groups: Vec<(Driver, Rows)>,
    history: Vec<(u64, CommandKind)>,
}

fn put_of(entry: &QueueEntry) -> PutQueue {
    let QueueEntry { uid, version, namespace, name, settings, kind, source, start, .. } = entry.clone();
    PutQueue {
        uid,
        version,
        namespace,
        name,
        settings,
        kind,
        source,
        start,
        first_token: limits::first_token(uid),
        declared_traits: None,
        gap_ms: 0,
    }
}

fn check_and_reload(driver: &mut Driver, rows: &mut Rows) {
    invariants::check(&driver.machine).unwrap();
    rows.checkpoint(&mut driver.machine, false);
    assert_eq!(rows.load(driver.machine.kind()).unwrap().digest(), driver.machine.digest());
}

impl Region {
    fn new() -> Self {
        let kinds = [MachineKind::Catalog].into_iter().chain((1..=SHARDS).map(MachineKind::Shard));
        let mut groups: Vec<_> = kinds.map(|kind| (Driver::new(kind), Rows::default())).collect();
        groups[0].0.one(CommandKind::Bootstrap(Bootstrap { level: LEVEL, ..plan(SHARDS) }));
        Self { groups, history: Vec::new() }
    }

    fn machine(&self, group: u64) -> &phalanx_state_machine::machine::Machine {
        &self.groups[group as usize].0.machine
    }

    fn apply(&mut self, group: u64, command: CommandKind) -> Reply {
        self.history.push((group, command.clone()));
        self.groups[group as usize].0.one(command)
    }

    fn entries(&self) -> Vec<QueueEntry> {
        self.machine(0).catalog_state().unwrap().queues().cloned().collect()
    }

    fn entry(&self, uid: u64) -> Option<QueueEntry> {
        self.machine(0).catalog_state().unwrap().queue(uid).cloned()
    }

    fn sent_total(&self, entry: &QueueEntry) -> u64 {
        self.machine(entry.group).queue_info(entry.uid).unwrap().sent_total
    }

    fn send(&mut self, entry: &QueueEntry) -> u64 {
        let send = Send { uid: entry.uid, messages: vec![NewMessage::default()], ..Send::default() };
        let Reply::Sent(sent) = self.apply(entry.group, CommandKind::Send(send)) else { panic!("{entry:?}") };
        sent.first
    }

    fn send_on(&mut self, from: &QueueEntry, to: &QueueEntry) {
        let sequences = vec![self.send(from)];
        self.apply(
            from.group,
            CommandKind::MoveMessages(MoveMessages { uid: from.uid, target: to.uid, sequences }),
        );
    }

    fn reconcile(&mut self) {
        let pending: Vec<_> = self.machine(0).catalog_state().unwrap().pending().cloned().collect();
        for entry in pending.iter().rev() {
            if entry.state() == QueueState::Deleting {
                self.apply(
                    entry.group,
                    CommandKind::DropQueue(DropQueue { uid: entry.uid, inboxes_digest: None }),
                );
                self.apply(0, confirm_dropped(entry.uid));
                continue;
            }
            if let Some(target) = entry.source.as_ref().and_then(|source| self.entry(source.target)) {
                self.apply(
                    target.group,
                    CommandKind::OpenInbox(Inbox { uid: target.uid, binding: entry.uid }),
                );
            }
            assert_eq!(self.apply(entry.group, CommandKind::PutQueue(put_of(entry))), Reply::Done);
            self.apply(0, confirm(entry.uid, entry.version));
        }
        for group in 1..=SHARDS {
            for route in
                self.machine(group)
                    .pending_routes(TransferRoute { source: 0, target: 0 }, usize::MAX, |_| true)
            {
                self.carry(group, route);
            }
        }
    }

    fn carry(&mut self, group: u64, route: TransferRoute) {
        let Some(target) = self.entry(route.target) else { return };
        let from_queue = self.entry(route.source).unwrap().source.is_none();
        let page = self.machine(group).outbox_page(route, 1_000, u64::MAX).unwrap();
        let message = |sequence| TransferMessage { sequence, ..TransferMessage::default() };
        let messages = page.messages.iter().map(|one| message(one.number)).collect();
        let transfer = Transfer {
            uid: target.uid,
            source: route.source,
            messages,
            from_queue,
            refusal_is_final: false,
            inbox_epoch: 0,
        };
        let reply = self.apply(target.group, CommandKind::Transfer(transfer));
        let Reply::Transferred { through } = reply else { panic!("{reply:?}") };
        let target = if from_queue { target.uid } else { 0 };
        self.apply(group, CommandKind::Transferred(Transferred { uid: route.source, through, target }));
    }

    fn migrate(&mut self, entry: &QueueEntry, shard: u64) {
        let QueueEntry { uid, group, namespace, name, .. } = entry.clone();
        let step = |step: MoveStep, migration_id| {
            CommandKind::StepMove(StepMove { uid, step: step.into(), migration_id, ..StepMove::default() })
        };
        self.apply(0, CommandKind::MoveQueue(MoveQueue { namespace, name, shard }));
        let migration = row(self.apply(0, step(MoveStep::Begin, 0))).migration.unwrap();
        self.apply(group, hand_over(uid, migration.id, HandOverStep::Close));
        let (driver, stored) = &mut self.groups[group as usize];
        stored.checkpoint(&mut driver.machine, true);
        let mut restore = Restore {
            uids_above: migration.id,
            uids_through: migration.row_uids_through,
            step: 1,
            next: RestoreNext::Complete.into(),
            ..Restore::default()
        };
        let queues = driver.machine.closed_queues(uid, migration.id).unwrap();
        for (new_uid, (uid, row_uid)) in (migration.id + 1..).zip(queues) {
            let (start, end) = queue_row_range(row_uid);
            let rows = stored.rows.range(start..end);
            restore.rows.extend(rows.map(|(key, value)| migrated_row(uid, new_uid, key, value).unwrap()));
        }
        assert_eq!(self.apply(shard, CommandKind::Restore(restore)), Reply::Done);
        self.apply(0, step(MoveStep::Switch, migration.id));
        self.apply(shard, hand_over(uid, migration.id, HandOverStep::Open));
        self.apply(group, hand_over(uid, migration.id, HandOverStep::Forget));
        self.apply(0, step(MoveStep::End, migration.id));
    }

    fn create(&mut self, kind: QueueKind, topic: &str, target: &str) {
        let number = self.history.len();
        let create = CreateQueue {
            namespace: "default".into(),
            name: if topic.is_empty() { format!("q{number}") } else { format!("{topic}/b{number}") },
            kind: kind.into(),
            topic: topic.into(),
            target: target.into(),
            ..CreateQueue::default()
        };
        row(self.apply(0, CommandKind::CreateQueue(create)));
    }

    fn act(&mut self, random: &mut Rng) {
        let roots: Vec<_> = self.entries().into_iter().filter(|entry| entry.source.is_none()).collect();
        if roots.len() < 3 || random.chance(8) {
            self.create(*random.pick(&[QueueKind::Queue, QueueKind::Queue, QueueKind::Topic]), "", "");
            return self.reconcile();
        }
        let (one, other) = (random.pick(&roots), random.pick(&roots));
        let QueueEntry { uid, namespace, name, kind, .. } = one.clone();
        let can_feed = other.kind() == QueueKind::Queue && uid != other.uid;
        match (random.below(16), one.kind()) {
            (0, _) => _ = self.apply(0, CommandKind::DeleteQueue(DeleteQueue { namespace, name, kind, uid })),
            (1 | 2, _) => self.migrate(one, (one.group + random.below(SHARDS - 1)) % SHARDS + 1),
            (3, QueueKind::Queue) => {
                let settings = QueueSettings { lease_ms: 5_000 + random.below(999), ..Default::default() };
                let update = UpdateQueue { namespace, name, settings, ..Default::default() };
                self.apply(0, CommandKind::UpdateQueue(update));
            }
            (3..8, QueueKind::Topic) if can_feed => self.create(QueueKind::Binding, &name, &other.name),
            (_, QueueKind::Queue) if can_feed => self.send_on(one, other),
            _ => _ = self.send(one),
        }
        self.reconcile();
    }

    /// Returns how many of each kind of correction it took.
    fn promote(&mut self) -> [usize; 5] {
        let inventories: BTreeMap<_, _> = (1..=SHARDS).map(|id| (id, self.machine(id).inventory())).collect();
        let (changes, losses) =
            promotion::plan(self.machine(0).catalog_state().unwrap(), &inventories, put_of);
        let gap = Some(HistoryGap::new(self.machine(0).catalog_state().unwrap().history_gap(), 0, 0));
        let changes = Promotion { cluster: Bootstrap { cluster: id(78), ..plan(SHARDS) }, gap, ..changes };
        for (driver, rows) in &mut self.groups {
            check_and_reload(driver, rows);
            driver.machine.promote(&changes);
            check_and_reload(driver, rows);
        }
        for entry in self.entries().iter().filter(|entry| entry.source.is_none() && !entry.is_deleted()) {
            let held =
                inventories.values().flat_map(|shard| &shard.queues).filter(|one| one.uid == entry.uid);
            let fullest = held.filter(|one| !one.is_staged).map(|one| one.next_sequence).max();
            assert!(self.machine(entry.group).queue_info(entry.uid).map(|now| now.next_sequence) >= fullest);
        }
        let shards = || changes.shards.values();
        [
            shards().filter(|shard| shard.opens_staged).count(),
            shards().map(|shard| shard.created.len()).sum(),
            shards().flat_map(|shard| &shard.inboxes).filter(|inbox| inbox.through > 0).count(),
            losses.values().map(|shard| shard.dropped.len()).sum(),
            losses.values().map(|shard| shard.emptied.len()).sum(),
        ]
    }

    fn check_agreement_and_routes(&mut self) {
        let entries = self.entries();
        let held: usize = (1..=SHARDS).map(|group| self.machine(group).complete_queues().len()).sum();
        assert_eq!(held, entries.len(), "each queue is on one shard");
        for from in &entries {
            let settings = self.machine(from.group).queue_settings(from.uid);
            assert_eq!(settings, Some((&from.settings, from.version)));
            for to in entries.iter().filter(|to| to.kind() == QueueKind::Queue && to.uid != from.uid) {
                let bindings = entries.iter().filter_map(|entry| entry.source.as_ref());
                let mut expected =
                    bindings.filter(|one| (one.topic, one.target) == (from.uid, to.uid)).count();
                let before = self.sent_total(to);
                match from.kind() {
                    QueueKind::Queue => {
                        self.send_on(from, to);
                        expected = 1;
                    }
                    QueueKind::Topic => _ = self.send(from),
                    _ => continue,
                }
                self.reconcile();
                assert_eq!(self.sent_total(to) - before, expected as u64, "{} to {}", from.name, to.name);
            }
        }
    }
}

#[test]
fn groups_that_stopped_at_any_moments_agree_afterwards_and_take_nothing_new_for_a_duplicate() {
    let mut reached = [0; 5];
    for seed in 0..env_number("PHALANX_PROMOTION_HISTORIES", 150) {
        eprintln!("seed {seed}");
        let (random, mut first, mut standby) = (&mut Rng::new(seed), Region::new(), Region::new());
        (0..40).for_each(|_| first.act(random));
        for group in 0..=SHARDS {
            let end = first.history.len() - random.below(first.history.len() as u64 * 2 / 3) as usize;
            for (_, command) in first.history[..end].iter().filter(|step| step.0 == group) {
                standby.apply(group, command.clone());
            }
        }
        standby.history = first.history;
        reached.iter_mut().zip(standby.promote()).for_each(|(sum, count)| *sum += count);
        standby.reconcile();
        standby.check_agreement_and_routes();
        (0..20).for_each(|_| standby.act(random));
        standby.groups.iter_mut().for_each(|(driver, rows)| check_and_reload(driver, rows));
    }
    assert!(!reached.contains(&0), "the histories miss a case: {reached:?}");
}

#[test]
fn whatever_a_shard_holds_no_lease_outlasts_a_promotion() {
    let mut ended = 0;
    for seed in 0..300 {
        let (random, mut driver) = (&mut Rng::new(seed), Driver::new(MachineKind::Shard(1)));
        // Random commands alone hardly ever lead to a lease.
        if seed % 2 == 1 {
            driver.apply(vec![
                CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..PutQueue::default() }),
                CommandKind::Send(Send {
                    uid: 1,
                    messages: vec![NewMessage::default(); 9],
                    ..Send::default()
                }),
                CommandKind::Receive(Receive {
                    uid: 1,
                    consumer: id(1),
                    request: id(9),
                    ..Receive::default()
                }),
            ]);
        }
        for command in (0..150).map(|_| wild::command(random)).filter(|one| !names_unknown_uid(one)) {
            driver.one(command);
        }
        let leased =
            |driver: &Driver| driver.machine.queue_numbers(0).map(|one| one.leased_count).sum::<u64>();
        ended += leased(&driver);
        let mut rows = Rows::default();
        check_and_reload(&mut driver, &mut rows);
        let mut packed = rows.load_within(MachineKind::Shard(1), 0).unwrap();
        packed.promote(&Promotion::default());
        driver.machine.promote(&Promotion::default());
        assert_eq!((leased(&driver), packed.digest()), (0, driver.machine.digest()), "seed {seed}");
        check_and_reload(&mut driver, &mut rows);
    }
    assert!(ended > 0);
}

#[test]
fn a_partitioned_queue_goes_as_a_whole_if_one_shard_has_seen_its_deletion() {
    let mut region = Region::new();
    region.apply(0, create_with("wide", QueueSettings { parts: 3, ..QueueSettings::default() }));
    region.reconcile();
    let part = region.entries().remove(2);
    region.apply(part.group, CommandKind::DropQueue(DropQueue { uid: part.uid, inboxes_digest: None }));
    region.promote();
    region.reconcile();
    assert_eq!(region.entries(), []);
}

#[test]
fn a_draining_queue_goes_on_after_a_promotion_unless_its_target_has_forgotten_it() {
    for is_forgotten in [false, true] {
        let mut region = Region::new();
        (0..SHARDS).for_each(|_| region.create(QueueKind::Queue, "", ""));
        region.reconcile();
        let [source, target, _] = &region.entries()[..] else { panic!() };
        let QueueEntry { uid, namespace, name, kind, group, version, .. } = source.clone();
        region.send_on(source, target);
        region.apply(0, CommandKind::DeleteQueue(DeleteQueue { namespace, name, kind, uid }));
        region.apply(group, CommandKind::DropQueue(DropQueue { uid, inboxes_digest: Some(0) }));
        region.apply(0, CommandKind::ConfirmDraining(ConfirmQueue { uid, version, dropped: false }));
        if is_forgotten {
            let forget = ForgetSources { uid: target.uid, sources: vec![uid] };
            region.apply(target.group, CommandKind::ForgetSources(forget));
        }
        region.promote();
        assert_eq!(region.entry(uid).unwrap().draining(), Draining::Delivers);
        assert!(region.machine(0).catalog_state().unwrap().is_pending(uid));
        assert_eq!(region.machine(group).departures(uid).len(), usize::from(!is_forgotten));
    }
}

#[test]
fn a_reader_that_is_ahead_of_a_promoted_topic_skips_no_new_record() {
    for old_count in [0, 3] {
        let mut driver = Driver::new(MachineKind::Shard(1));
        let settings = QueueSettings { retain_ms: 60_000, ..QueueSettings::default() };
        let kind = QueueKind::Topic.into();
        driver.one(CommandKind::PutQueue(PutQueue {
            uid: 1,
            version: 1,
            kind,
            settings,
            ..Default::default()
        }));
        let publish = |count| {
            CommandKind::Send(Send {
                uid: 1,
                messages: vec![NewMessage::default(); count],
                ..Send::default()
            })
        };
        driver.one(publish(old_count));
        driver.machine.promote(&Promotion::default());
        driver.one(publish(20));
        let log = driver.machine.log_view(1).unwrap();
        assert_eq!((log.bounds().first_offset, log.fetch(10, u64::MAX).0.len()), (0, 20));
        check_and_reload(&mut driver, &mut Rows::default());
    }
}

fn receive(driver: &mut Driver, request: u64) -> Delivery {
    let receive =
        Receive { uid: 1, consumer: id(1), request: id(request), messages_max: 1, ..Default::default() };
    let Reply::Received { mut deliveries, .. } = driver.one(CommandKind::Receive(receive)) else { panic!() };
    deliveries.remove(0)
}

#[test]
fn a_token_of_the_first_region_settles_nothing_not_even_late_and_new_ones_are_higher() {
    let mut driver = Driver::new(MachineKind::Shard(1));
    driver.one(CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..PutQueue::default() }));
    driver.one(CommandKind::Send(Send { uid: 1, messages: vec![NewMessage::default()], ..Send::default() }));
    let old = receive(&mut driver, 1).token;
    driver.machine.promote(&Promotion::default());
    let ack = SettleItem {
        action: SettleAction::Ack.into(),
        tokens: vec![TokenRange { first: old, last: old }],
        late: Some(LateAck { sequence: 1, attempt: 1 }),
        ..SettleItem::default()
    };
    driver.one(CommandKind::Settle(Settle { uid: 1, consumer: id(1), items: vec![ack] }));
    assert!(receive(&mut driver, 2).token > old + TOKENS_PER_EPOCH);
}

#[test]
fn a_queue_whose_shard_is_lost_in_a_second_promotion_gives_no_token_again() {
    let mut region = Region::new();
    region.create(QueueKind::Queue, "", "");
    let mut last_token = 0;
    for request in 1..=3 {
        region.reconcile();
        let entry = region.entries().remove(0);
        region.send(&entry);
        let receive = Receive {
            uid: entry.uid,
            consumer: id(1),
            request: id(request),
            messages_max: 1,
            ..Default::default()
        };
        let reply = region.apply(entry.group, CommandKind::Receive(receive));
        let Reply::Received { deliveries, .. } = reply else { panic!("{reply:?}") };
        assert!(deliveries[0].token > last_token, "after {} promotions", request - 1);
        last_token = deliveries[0].token;
        region.groups[entry.group as usize] = (Driver::new(MachineKind::Shard(entry.group)), Rows::default());
        // A machine has rows from its first entry on.
        (1..=SHARDS).for_each(|shard| _ = region.apply(shard, CommandKind::Tick(Tick {})));
        region.promote();
    }
}

#[test]
fn shards_are_to_have_as_many_replicas_as_the_region_with_more() {
    let with_replicas = |count: usize| {
        let mut cluster = plan(SHARDS);
        cluster.groups.iter_mut().skip(1).for_each(|row| row.replicas.truncate(count));
        cluster
    };
    for (first, standby, expected) in [(1, 3, 3), (3, 1, 3), (1, 1, 1)] {
        let mut driver = Driver::new(MachineKind::Catalog);
        assert_eq!(driver.one(CommandKind::Bootstrap(with_replicas(first))), Reply::Done);
        driver.machine.promote(&Promotion { cluster: with_replicas(standby), ..Promotion::default() });
        assert_eq!(driver.machine.catalog_state().unwrap().replicas_per_shard(), expected);
    }
}
