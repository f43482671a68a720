//! A catalog and two shards on one node, with their checkpoints, the work of their leaders, and one clock.

use phalanx_levels::Feature;
use phalanx_state_machine::books::DELETED_BOOKS_KEPT_MS;
use phalanx_state_machine::catalog::{Catalog, QueueEntry, QueueState};
use phalanx_state_machine::command::{
    CommandKind, CreateQueue, DeleteQueue, DropQueue, Forget, Inbox, PutQueue, RaiseLevel, Tick, Transfer,
    TransferMessage, Transferred,
};
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::first_token;
use phalanx_state_machine::machine::{MachineKind, OutboxMessage, TransferRoute};
use phalanx_state_machine::memory_share::{IdMemory, MemoryShare};
use phalanx_state_machine::reply::{Applied, Payload, Rejection, Reply};

use super::sources;
use crate::catalog;
use crate::memory::counting::live_bytes;
use crate::support::{Driver, Rng, Rows};

/// The node's share of memory for ids and producers, bytes.
pub const SHARE_BYTES: u64 = 1024 * 1024;
pub const SHARDS: std::ops::RangeInclusive<usize> = 1..=2;

/// What the cluster takes on disk and in memory.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    pub rows: usize,
    pub row_bytes: usize,
    pub catalog_memory_bytes: i64,
    pub shard_memory_bytes: i64,
    /// The part of `shard_memory_bytes` that the machines report to the node.
    pub counted_bytes: u64,
}

pub struct Cluster {
    /// By Raft group, so the catalog is first.
    pub groups: Vec<Driver>,
    stores: Vec<Rows>,
    random: Rng,
}

impl Cluster {
    pub fn new(level: u32) -> Self {
        let shards = SHARDS.map(|group| Driver::new(MachineKind::Shard(group as u64)));
        let groups: Vec<Driver> =
            [catalog::started(*SHARDS.end() as u64)].into_iter().chain(shards).collect();
        let mut cluster = Self { stores: vec![Rows::default(); groups.len()], groups, random: Rng::new(98) };
        cluster.raise_level(level);
        cluster
    }

    pub fn raise_level(&mut self, level: u32) {
        self.groups.iter_mut().for_each(|group| group.level = level);
        self.change(CommandKind::RaiseLevel(RaiseLevel { level }));
    }

    pub fn catalog(&self) -> &Catalog {
        self.groups[0].machine.catalog_state().unwrap()
    }

    pub fn new_id(&mut self) -> Id128 {
        Id128 { hi: self.random.next(), lo: self.random.next() }
    }

    /// Applies a command of the catalog, which must succeed, and carries it out on the shards.
    #[track_caller]
    pub fn change(&mut self, command: CommandKind) -> Reply {
        let reply = self.groups[0].one(command.clone());
        assert!(!matches!(reply, Reply::Rejected(_)), "{command:?}: {reply:?}");
        self.reconcile();
        reply
    }

    #[track_caller]
    pub fn create(&mut self, create: CreateQueue) -> QueueUid {
        catalog::row(self.change(CommandKind::CreateQueue(create))).uid
    }

    /// The command that deletes a queue of any kind.
    pub fn deletion(&self, uid: QueueUid) -> CommandKind {
        let QueueEntry { namespace, name, kind, .. } = self.catalog().queue(uid).unwrap().clone();
        CommandKind::DeleteQueue(DeleteQueue { namespace, name, kind, uid })
    }

    pub fn shard_of(&mut self, uid: QueueUid) -> &mut Driver {
        let group = self.catalog().queue(uid).unwrap().group;
        &mut self.groups[group as usize]
    }

    /// Applies a client's command, which must succeed, on the shard of its queue.
    #[track_caller]
    pub fn call(&mut self, command: CommandKind) -> Applied {
        let applied = self.shard_of(command.queue_uid().unwrap()).apply(vec![command.clone()]);
        let is_rejected = match &applied.replies[0] {
            Reply::Appended(results) => results.iter().any(Result::is_err),
            reply => matches!(reply, Reply::Rejected(_)),
        };
        assert!(!is_rejected, "{command:?}: {:?}", applied.replies[0]);
        applied
    }

    /// Lets time pass, and does all that the leaders would have done by then.
    pub fn pass(&mut self, span_ms: u64) {
        self.groups.iter_mut().for_each(|group| group.now_ms += span_ms);
        for shard in SHARDS {
            let driver = &mut self.groups[shard];
            while driver.machine.next_due_ms().is_some_and(|due_ms| due_ms <= driver.now_ms) {
                driver.one(CommandKind::Tick(Tick {}));
            }
            while let Some((uid, ..)) = self.groups[shard].machine.next_expired() {
                self.change(self.deletion(uid));
            }
        }
        self.transfer_all();
        sources::forget_deleted(self);
        while self.limit_memory() {}
        for (group, store) in self.groups.iter_mut().zip(&mut self.stores) {
            store.checkpoint(&mut group.machine, true);
        }
    }

    /// Carries the messages that wait for other queues there.
    pub fn transfer_all(&mut self) {
        let start = TransferRoute { source: 0, target: 0 };
        for shard in SHARDS {
            for route in self.groups[shard].machine.pending_routes(start, usize::MAX, |_| true) {
                self.transfer(shard, route);
            }
        }
    }

    /// Restarts the node, to see how much memory its machines had.
    pub fn footprint(&mut self) -> Footprint {
        self.pass(0);
        let counted_bytes = self.used().total_bytes();
        let mut freed = Vec::with_capacity(self.groups.len());
        for (group, store) in self.groups.iter_mut().zip(&self.stores) {
            invariants::check(&group.machine).unwrap();
            let loaded = store.load(group.machine.kind()).unwrap();
            assert_eq!(loaded.digest(), group.machine.digest());
            let before = live_bytes();
            group.machine = loaded;
            freed.push(before - live_bytes());
        }
        assert_eq!(self.used().total_bytes(), counted_bytes, "a restart changes what is counted");
        let rows = || self.stores.iter().flat_map(|store| &store.rows);
        let row_bytes = rows().map(|(key, value)| key.len() + value.len()).sum();
        Footprint {
            rows: rows().count(),
            row_bytes,
            catalog_memory_bytes: freed[0],
            shard_memory_bytes: freed[SHARDS].iter().sum(),
            counted_bytes,
        }
    }

    pub fn used(&self) -> IdMemory {
        self.groups.iter().fold(IdMemory::default(), |sum, group| sum + group.machine.id_memory())
    }

    /// One measurement of the node, and what follows from it. Returns whether anything was forgotten.
    pub fn limit_memory(&mut self) -> bool {
        let idle_times = self.groups.iter().map(|group| group.machine.longest_producer_idle_ms(group.now_ms));
        let share = MemoryShare {
            bytes: SHARE_BYTES,
            used: self.used(),
            longest_idle_ms: idle_times.max().unwrap(),
            level: self.catalog().level(),
        };
        let producer_idle_ms = share.producer_idle_ms().unwrap_or(0);
        let forget = Forget { producer_idle_ms, deleted_kept_ms: DELETED_BOOKS_KEPT_MS };
        let mut has_forgotten = false;
        for shard in &mut self.groups[SHARDS] {
            shard.memory_bytes_max = share.room_bytes();
            if Feature::Forgetting.is_in(share.level) && shard.machine.has_forgettable(forget, shard.now_ms) {
                assert_eq!(shard.one(CommandKind::Forget(forget)), Reply::Done);
                has_forgotten = true;
            }
        }
        has_forgotten
    }

    /// Does what the catalog's leader does. Subscriptions have higher uids than their topics, and go first.
    fn reconcile(&mut self) {
        while let Some(row) = self.catalog().pending().last().cloned() {
            let uid = row.uid;
            let is_dropped = row.state() == QueueState::Deleting;
            let target = row.source.as_ref().map_or(0, |source| source.target);
            if self.catalog().queue(target).is_some() {
                let tell = if is_dropped { CommandKind::CloseInbox } else { CommandKind::OpenInbox };
                assert_eq!(self.shard_of(target).one(tell(Inbox { uid: target, binding: uid })), Reply::Done);
            }
            let (command, confirmation) = if is_dropped {
                (
                    CommandKind::DropQueue(DropQueue { uid, ..DropQueue::default() }),
                    catalog::confirm_dropped(uid),
                )
            } else {
                let QueueEntry { version, namespace, name, settings, kind, source, start, .. } = row;
                let first_token = first_token(uid);
                let put = PutQueue {
                    uid,
                    version,
                    namespace,
                    name,
                    settings,
                    first_token,
                    kind,
                    source,
                    start,
                    declared_traits: None,
                    gap_ms: 0,
                };
                (CommandKind::PutQueue(put), catalog::confirm(uid, version))
            };
            assert_eq!(self.shard_of(uid).one(command), Reply::Done);
            assert_eq!(self.groups[0].one(confirmation), Reply::Done);
        }
    }

    fn transfer(&mut self, shard: usize, route: TransferRoute) {
        let TransferRoute { source, target } = route;
        let page = self.groups[shard].machine.outbox_page(route, usize::MAX, u64::MAX).unwrap();
        let from_queue = self.catalog().queue(source).unwrap().target.is_empty();
        let carried = |message: OutboxMessage| {
            let Payload::Resident(payload) = message.payload else { panic!("nothing is spilled here") };
            TransferMessage { sequence: message.number, payload, ..TransferMessage::default() }
        };
        let messages = page.messages.into_iter().map(carried).collect();
        let transfer = Transfer { uid: target, source, messages, from_queue, ..Transfer::default() };
        let mut reply = self.shard_of(target).one(CommandKind::Transfer(transfer.clone()));
        // A target that has forgotten sources makes a new one prove that it is not one of them.
        if let Reply::Rejected(Rejection::VersionMismatch { actual }) = reply {
            reply = self
                .shard_of(target)
                .one(CommandKind::Transfer(Transfer { inbox_epoch: actual, ..transfer }));
        }
        let Reply::Transferred { through } = reply else { panic!("{route:?} is stuck: {reply:?}") };
        let confirmation = Transferred { uid: source, through, target: if from_queue { target } else { 0 } };
        self.groups[shard].one(CommandKind::Transferred(confirmation));
    }
}
