//! Publishes the results of each applied entry to the rest of the node.
//!
//! The Raft layer calls [`EffectRouter`] after every entry. The router updates the group's machine clock,
//! wakes background tasks through watch channels, and passes the state machine's effects, such as deliveries,
//! to the dispatcher.
//!
//! This code runs on the apply path of every replica, leader or follower. Invariant: nothing here blocks or
//! waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use phalanx_proto::health::ConditionKind;
use phalanx_raft::EffectSink;
use phalanx_state_machine::ids::{RaftGroupId, TimestampMs};
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::reply::Effect;
use tokio::sync::watch;

use crate::platform::clock::{Clock, FeatureLevel, MachineClock};
use crate::platform::time_of_day::TimeOfDay;
use crate::replica::dispatch::Dispatcher;
use crate::replica::reported_conditions::ReportedConditions;

/// Routes the results of applied entries to each group's watch channels and to the dispatcher. It is created
/// before the groups are opened, because they already apply entries while they open.
pub struct EffectRouter {
    /// Reported problems of replicas, such as damage. They are kept here because they may be found before the
    /// replica is open.
    pub reported: Arc<ReportedConditions>,
    clock: Arc<dyn Clock>,
    level: Arc<FeatureLevel>,
    time_of_day: Arc<TimeOfDay>,
    dispatcher: Arc<Dispatcher>,
    signals: Mutex<BTreeMap<RaftGroupId, Arc<GroupSignals>>>,
}

/// The sending ends of one group's watch channels. The fields of `Replica` hold and describe the receivers.
struct GroupSignals {
    clock: Arc<MachineClock>,
    next_due_ms: watch::Sender<Option<TimestampMs>>,
    applied_index: watch::Sender<u64>,
    has_leader_tasks: watch::Sender<bool>,
    has_due_messages: watch::Sender<bool>,
    outgoing_count: watch::Sender<u64>,
    /// Log index at which this replica's state digest last differed from its leader's. It is 0 if they
    /// matched at the last comparison, or if there was none since the start.
    diverged_index: Arc<AtomicU64>,
}

impl EffectRouter {
    /// Creates a router for a node that hosts no group yet.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, dispatcher: Arc<Dispatcher>) -> Arc<Self> {
        let level = Arc::default();
        let time_of_day = Arc::default();
        let reported = Arc::default();
        Arc::new(Self {
            reported,
            clock,
            level,
            time_of_day,
            dispatcher,
            signals: Mutex::new(BTreeMap::new()),
        })
    }

    /// Returns the signals of a group, and creates them on first use.
    fn signals_of(&self, group: RaftGroupId) -> Arc<GroupSignals> {
        let mut signals = self.signals.lock();
        let group_signals = signals.entry(group).or_insert_with(|| {
            Arc::new(GroupSignals {
                clock: Arc::new(MachineClock::new(
                    Arc::clone(&self.clock),
                    Arc::clone(&self.level),
                    Arc::clone(&self.time_of_day),
                )),
                next_due_ms: watch::Sender::new(None),
                applied_index: watch::Sender::new(0),
                has_leader_tasks: watch::Sender::new(false),
                has_due_messages: watch::Sender::new(false),
                outgoing_count: watch::Sender::new(0),
                diverged_index: Arc::default(),
            })
        });
        Arc::clone(group_signals)
    }

    /// Removes a group that has no replica on this node any more. This closes the group's watch channels.
    pub fn forget(&self, group: RaftGroupId) {
        self.signals.lock().remove(&group);
        self.reported.forget(group);
    }

    /// The machine clock of a group.
    #[must_use]
    pub fn clock_of(&self, group: RaftGroupId) -> Arc<MachineClock> {
        Arc::clone(&self.signals_of(group).clock)
    }

    /// Subscribes to the machine time at which a group's next timer is due.
    #[must_use]
    pub fn next_due_of(&self, group: RaftGroupId) -> watch::Receiver<Option<TimestampMs>> {
        self.signals_of(group).next_due_ms.subscribe()
    }

    /// Subscribes to whether a group's leader has background work other than ticks.
    #[must_use]
    pub fn has_leader_tasks_of(&self, group: RaftGroupId) -> watch::Receiver<bool> {
        self.signals_of(group).has_leader_tasks.subscribe()
    }

    /// Subscribes to whether a group has scheduled messages that its leader must enqueue.
    #[must_use]
    pub fn has_due_messages_of(&self, group: RaftGroupId) -> watch::Receiver<bool> {
        self.signals_of(group).has_due_messages.subscribe()
    }

    /// Subscribes to a counter that rises when messages of a group start waiting for a transfer to another
    /// queue.
    #[must_use]
    pub fn outgoing_count_of(&self, group: RaftGroupId) -> watch::Receiver<u64> {
        self.signals_of(group).outgoing_count.subscribe()
    }

    /// The log index at which a group's replica last differed from its leader, or 0 while they match.
    #[must_use]
    pub fn diverged_index_of(&self, group: RaftGroupId) -> Arc<AtomicU64> {
        Arc::clone(&self.signals_of(group).diverged_index)
    }

    /// Subscribes to the index of a group's last applied entry, which changes with every entry.
    #[must_use]
    pub fn applied_index_of(&self, group: RaftGroupId) -> watch::Receiver<u64> {
        self.signals_of(group).applied_index.subscribe()
    }
}

impl EffectSink for EffectRouter {
    fn takes_effects(&self, group: RaftGroupId) -> bool {
        // Only the leader has streams. A stream that registers right after this check misses nothing, because
        // its attach is in a later entry.
        self.dispatcher.is_leading(group)
    }

    fn applied(&self, group: RaftGroupId, machine: &Machine, effects: Vec<Effect>) {
        let signals = self.signals_of(group);
        signals.clock.observe(machine.now_ms());
        signals.clock.observe_wall(machine.wall_clock());
        self.level.raise_to(machine.level());
        if let Some(catalog) = machine.catalog_state() {
            self.level.raise_to(catalog.level());
        }
        // Notify these channels only of changed values, so that their tasks do not wake up for every entry.
        let due = machine.next_due_ms();
        signals.next_due_ms.send_if_modified(|old| std::mem::replace(old, due) != due);
        let has_leader_tasks = machine.has_leader_tasks();
        signals
            .has_leader_tasks
            .send_if_modified(|old| std::mem::replace(old, has_leader_tasks) != has_leader_tasks);
        let has_due = machine.has_due_messages();
        signals.has_due_messages.send_if_modified(|old| std::mem::replace(old, has_due) != has_due);
        let outgoing = machine.routes_opened_total();
        signals.outgoing_count.send_if_modified(|old| std::mem::replace(old, outgoing) != outgoing);
        signals.applied_index.send_replace(machine.applied_index());
        self.dispatcher.apply_effects(group, effects);
    }

    fn refills(&self, group: RaftGroupId, why: &str) {
        self.reported.report(group, ConditionKind::Damaged, &format!("it needs a peer's checkpoint ({why})"));
    }

    fn compared(&self, group: RaftGroupId, index: u64, agrees: bool) {
        self.signals_of(group).diverged_index.store(if agrees { 0 } else { index }, Ordering::Relaxed);
        if agrees {
            return;
        }
        tracing::error!(
            group_id = group,
            index,
            "the state of this replica is not its leader's: compare the digests of `cluster status` and see docs/operating"
        );
    }
}
