//! Returns the leases of a crashed node's clients at once, so that reconnecting clients do not get later
//! messages first.
//!
//! A consumer that cannot outlive its node's process, such as one of a gateway, says so in its id. From the
//! highest bit down, the id has [`MARKER`] (32 bits), the node (16), the timestamp of the process (44) and a
//! serial number (36). A process counts as dead when a later process of the same node calls, or when the
//! leader says so.
//!
//! Invariant: a consumer ends only the leases of earlier processes, so a dead process's late command does no
//! harm.

use std::ops::Range;

use phalanx_levels::Feature;

use crate::command::{Detach, DetachWait, GroupMode};
use crate::ids::{Id128, NodeId, QueueUid};
use crate::limits::WINDOW_MESSAGES_MAX;
use crate::queue::{ApplyContext, Queue};
use crate::reply::ReturnReason;

/// The prefix that the gateways' `process_consumer_id` gives these ids. No UTF-8 string starts with these
/// bytes.
const MARKER: u64 = 0xf9c0_6e5d;
const NODE_SHIFT: u32 = 16;
const TIME_BITS: u32 = 44;
const SERIAL_BITS: u32 = 36;
/// Maximum number of processes that are listed for one new consumer.
const PROCESSES_MAX: usize = 128;

/// The way in which a consumer of a node's process can keep messages from other consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// The consumer has an attached stream.
    Stream,
    /// The consumer's stream broke, and it keeps leases or groups during its reconnect grace period.
    Grace,
    /// The consumer polls without a stream, and has leases.
    Receive,
}

/// One process of a node: the part that the ids of all its consumers have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeProcess(u128);

impl NodeProcess {
    /// The process that a consumer id names; `None` for an ordinary id.
    #[inline]
    #[must_use]
    pub fn of(id: Id128) -> Option<Self> {
        (id.hi >> 32 == MARKER).then(|| Self(u128::from_be_bytes(id.to_bytes()) >> SERIAL_BITS))
    }

    /// Whether the process may belong to this node. Only the lowest 16 bits of the node id are compared.
    #[must_use]
    pub fn matches_node(self, node: NodeId) -> bool {
        (self.0 >> TIME_BITS) as u16 == node as u16
    }

    /// Whether the process has this timestamp. Only the lowest 44 bits are compared.
    #[must_use]
    pub fn has_stamp(self, stamp_ms: u64) -> bool {
        (self.0 ^ u128::from(stamp_ms)).trailing_zeros() >= TIME_BITS
    }

    /// The command that tells a queue that the process is gone.
    #[must_use]
    pub fn detach(self, uid: QueueUid) -> Detach {
        Detach { uid, consumer: self.ids().start, process_gone: true, ..Detach::default() }
    }

    /// The command that tells a queue to stop waiting for the consumers of the process.
    #[must_use]
    pub fn end_waits(self, uid: QueueUid) -> Detach {
        Detach {
            uid,
            consumer: self.ids().start,
            wait: DetachWait::EndForProcess.into(),
            ..Detach::default()
        }
    }

    /// The range of all consumer ids of this process.
    fn ids(self) -> Range<Id128> {
        let first_of = |process: u128| Id128::from_bytes((process << SERIAL_BITS).to_be_bytes());
        first_of(self.0)..first_of(self.0 + 1)
    }
}

impl Queue {
    /// The other processes that may keep messages from this consumer: see
    /// [`Machine::other_processes`](crate::machine::Machine::other_processes).
    pub(crate) fn other_processes(&self, id: Id128, level: u32) -> Vec<NodeProcess> {
        let mut processes = Vec::new();
        let own = NodeProcess::of(id);
        let known = self.consumers.number_of(id).and_then(|number| self.consumers.get(number));
        let was_served = known.is_some_and(|consumer| consumer.last_token != 0);
        if !Feature::Restarts.is_in(level) || was_served || self.has_competitor(id, |process| process == own)
        {
            return processes;
        }
        for claim in [Claim::Stream, Claim::Grace, Claim::Receive] {
            let mut rest = Id128 { hi: MARKER << 32, lo: 0 }..Id128 { hi: (MARKER + 1) << 32, lo: 0 };
            while let Some(process) = self.consumers.claimants(claim, rest.clone()).find_map(NodeProcess::of)
            {
                // Skip the remaining consumers of this process.
                rest.start = process.ids().end;
                if processes.len() == PROCESSES_MAX {
                    return processes;
                }
                if own != Some(process) && !processes.contains(&process) {
                    processes.push(process);
                }
            }
        }
        processes
    }

    pub(crate) fn knows_consumer(&self, id: Id128) -> bool {
        self.consumers.number_of(id).is_some()
    }

    pub(crate) fn has_claim(&self, process: NodeProcess, claim: Claim) -> bool {
        self.consumers.claimants(claim, process.ids()).next().is_some()
    }

    pub(crate) fn has_competitor(&self, id: Id128, counts: impl Fn(Option<NodeProcess>) -> bool) -> bool {
        self.consumers.competitors().any(|other| other != id && counts(NodeProcess::of(other)))
    }

    /// Ends the leases of a process that the leader believes to be dead. A firewall can make a live process
    /// look dead, so leases that give exclusive access last until their grace period ends. They keep their
    /// messages in order anyway.
    pub(super) fn return_leases_of_process(&mut self, context: &mut ApplyContext<'_>, id: Id128) {
        let Some(process) = NodeProcess::of(id) else { return };
        let holders = self.consumers.holders_without_stream(process.ids());
        let numbers: Vec<u64> = holders.filter(|number| !self.has_exclusive_access(*number)).collect();
        self.return_leases(context, &numbers);
    }

    /// Whether this consumer's leases give it exclusive access to the queue or to an ordering group.
    fn has_exclusive_access(&self, number: u64) -> bool {
        let settings = self.settings();
        let is_for_one = settings.exclusive
            || settings.single_active
            || self.consumers.get(number).is_some_and(|one| one.options.exclusive);
        let has_group = |sequence| self.messages.chain_of_message(sequence).is_some();
        (is_for_one && (self.has_stream(number) || !settings.shared_receives))
            || (self.consumers.group_mode(number) != GroupMode::Labels
                && self.leases_of(number).any(|(_, lease)| has_group(lease.sequence)))
    }

    /// Whether an earlier process of this consumer's node has left leases or groups behind.
    #[inline]
    pub(super) fn has_orphaned_leases(&self, id: Id128, level: u32) -> bool {
        earlier_ids(id, level).is_some_and(|ids| self.consumers.holders_without_stream(ids).next().is_some())
    }

    /// Ends the leases, and frees the groups, that earlier processes of this consumer's node have left
    /// behind.
    pub(super) fn return_orphaned_leases(&mut self, context: &mut ApplyContext<'_>, id: Id128) {
        let Some(ids) = earlier_ids(id, context.level) else { return };
        let numbers: Vec<u64> = self.consumers.holders_without_stream(ids).collect();
        for &number in &numbers {
            self.disown_groups(number);
        }
        self.return_leases(context, &numbers);
    }

    /// Ends the leases of these consumers, but at most one full window, to bound the work. The consumers keep
    /// their grace periods, so exclusive use and auto-deletion end no sooner.
    fn return_leases(&mut self, context: &mut ApplyContext<'_>, numbers: &[u64]) {
        if numbers.is_empty() {
            return;
        }
        let mut budget = WINDOW_MESSAGES_MAX as usize;
        for &number in numbers {
            let ended = self.end_leases_of(context, number, ReturnReason::ConsumerLost, budget);
            budget = budget.saturating_sub(ended);
        }
        self.refresh_consumers();
        self.assign(context);
    }
}

/// The range of the consumer ids of all earlier processes of the same node; `None` for an ordinary id.
#[inline]
fn earlier_ids(id: Id128, level: u32) -> Option<Range<Id128>> {
    (id.hi >> 32 == MARKER && Feature::Restarts.is_in(level)).then(|| {
        let first_of_node = Id128 { hi: id.hi & (u64::MAX << NODE_SHIFT), lo: 0 };
        let first_of_process = Id128 { hi: id.hi, lo: id.lo & (u64::MAX << SERIAL_BITS) };
        first_of_node..first_of_process
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(node: u128, time_ms: u128, serial: u128) -> Id128 {
        Id128::from_bytes(((0xf9c0_6e5d << 96) | (node << 80) | (time_ms << 36) | serial).to_be_bytes())
    }

    #[test]
    fn only_earlier_processes_of_the_same_node_count_as_dead() {
        let now_ms = 1_800_000_000_000;
        let own = id(2, now_ms, 7);
        let dead = earlier_ids(own, Feature::Restarts.level()).unwrap();
        assert!(dead.contains(&id(2, now_ms - 1, 9)) && dead.contains(&id(2, 0, 0)));
        let native = Id128 { hi: 2, lo: 7 };
        for live in [id(2, now_ms, 0), id(2, now_ms + 1, 0), id(1, now_ms - 1, 0), id(3, 0, 0), native] {
            assert!(!dead.contains(&live), "{live}");
        }
        assert_eq!(earlier_ids(native, Feature::Restarts.level()), None);
        assert_eq!(earlier_ids(own, Feature::Restarts.level() - 1), None);
    }
}
