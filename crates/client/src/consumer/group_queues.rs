//! Schedules deliveries for `for_each_concurrent`: oldest first, and one at a time within each ordering
//! group.
//!
//! When a message is returned, the leases of all later messages of its group end, even if the client has not
//! been told yet. These deliveries must not be processed. After a return, the group therefore *needs a lease
//! check*: the server must confirm the lease of its next delivery. Tokens increase, so all deliveries after a
//! confirmed one are also newer than the return.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::delivery::Delivery;

/// Maximum number of idle groups that are individually marked for a lease check. Beyond this number, every
/// new group is checked, which costs a round trip for its first delivery but never breaks the order.
const GROUPS_TO_CHECK_MAX: usize = 16_384;

/// The number of waiting deliveries at which those with ended leases are first swept out.
const SWEEP_MIN: usize = 1_024;

/// The ordering group of a delivery, or `None` if it has none.
pub(super) type GroupKey = Option<Bytes>;

/// The next delivery to process.
pub(super) struct NextDelivery {
    pub(super) delivery: Arc<Delivery>,
    pub(super) key: GroupKey,
    /// Whether the server must confirm the lease first.
    pub(super) needs_lease_check: bool,
}

#[derive(Default)]
pub(super) struct GroupQueues {
    /// Deliveries without a group.
    ungrouped: VecDeque<Arc<Delivery>>,
    groups: HashMap<Bytes, GroupQueue>,
    /// The groups that are ready to run, keyed by the arrival of their first waiting delivery.
    heads: BTreeMap<u64, Bytes>,
    /// Idle groups, which have no entry in `groups`, that need a lease check.
    groups_to_check: HashSet<Bytes>,
    check_all_groups: bool,
    arrivals: u64,
    /// The number of deliveries in `ungrouped` and `groups`.
    waiting_count: usize,
    /// When `waiting_count` exceeds this, deliveries with ended leases are dropped. This keeps the count at
    /// no more than twice the number of live deliveries.
    sweep_at: usize,
}

#[derive(Default)]
struct GroupQueue {
    deliveries: VecDeque<Arc<Delivery>>,
    is_busy: bool,
    needs_lease_check: bool,
    /// The key under which the group is in `heads`, if it is.
    head: Option<u64>,
}

impl GroupQueues {
    /// Adds a delivery. If `strict` is set, the whole queue is one group.
    pub(super) fn push(&mut self, mut delivery: Delivery, strict: bool) {
        self.arrivals += 1;
        delivery.arrival = self.arrivals;
        let delivery = Arc::new(delivery);
        self.waiting_count += 1;
        if self.waiting_count > self.sweep_at {
            self.sweep();
        }
        let key = match &delivery.message().group {
            _ if strict => Bytes::new(),
            group if group.is_empty() => {
                self.ungrouped.push_back(delivery);
                return;
            }
            group => group.clone(),
        };
        let needs_lease_check = self.check_all_groups || self.groups_to_check.remove(&key);
        let group = self
            .groups
            .entry(key.clone())
            .or_insert_with(|| GroupQueue { needs_lease_check, ..GroupQueue::default() });
        group.deliveries.push_back(delivery);
        self.update_head(key);
    }

    /// Takes the oldest delivery that may be processed. Its group is busy until `finished` is called.
    pub(super) fn next(&mut self) -> Option<NextDelivery> {
        let ungrouped = self.ungrouped.front().map(|delivery| delivery.arrival);
        let head = self.heads.first_key_value().map(|(arrival, _)| *arrival);
        if let Some(arrival) = ungrouped
            && head.is_none_or(|head| arrival < head)
        {
            let delivery = self.ungrouped.pop_front()?;
            self.waiting_count -= 1;
            return Some(NextDelivery { delivery, key: None, needs_lease_check: false });
        }
        let (_, key) = self.heads.pop_first()?;
        let group = self.groups.get_mut(&key).expect("each head belongs to a group");
        let delivery = group.deliveries.pop_front().expect("the head of a group waits in it");
        group.is_busy = true;
        group.head = None;
        self.waiting_count -= 1;
        Some(NextDelivery { delivery, needs_lease_check: group.needs_lease_check, key: Some(key) })
    }

    /// Records that the server has confirmed the lease of the group's current delivery.
    pub(super) fn lease_confirmed(&mut self, key: &GroupKey) {
        if let Some(group) = key.as_ref().and_then(|key| self.groups.get_mut(key)) {
            group.needs_lease_check = false;
        }
    }

    /// Records that the group's current delivery is settled. `returned` means that this message or an earlier
    /// one will be redelivered.
    pub(super) fn finished(&mut self, key: GroupKey, returned: bool) {
        let Some(key) = key else { return };
        if let Some(group) = self.groups.get_mut(&key) {
            group.is_busy = false;
            group.needs_lease_check |= returned;
            self.update_head(key);
        }
    }

    /// Marks the group for a lease check, because a message that seemed settled will be redelivered.
    pub(super) fn require_lease_check(&mut self, key: GroupKey) {
        let Some(key) = key else { return };
        match self.groups.get_mut(&key) {
            Some(group) => group.needs_lease_check = true,
            None => self.remember_lease_check(key),
        }
    }

    /// Removes all waiting deliveries, oldest first.
    pub(super) fn take_all(&mut self) -> Vec<Arc<Delivery>> {
        self.heads.clear();
        self.waiting_count = 0;
        let grouped = self.groups.drain().flat_map(|(_, group)| group.deliveries);
        let mut all: Vec<_> = self.ungrouped.drain(..).chain(grouped).collect();
        all.sort_unstable_by_key(|delivery| delivery.arrival);
        all
    }

    /// Drops waiting deliveries whose leases the server has ended.
    fn sweep(&mut self) {
        self.ungrouped.retain(|delivery| !delivery.has_ended());
        let mut left = self.ungrouped.len();
        let mut changed = Vec::new();
        for (key, group) in &mut self.groups {
            let before = group.deliveries.len();
            group.deliveries.retain(|delivery| !delivery.has_ended());
            left += group.deliveries.len();
            if group.deliveries.len() < before {
                group.needs_lease_check = true;
                changed.push(key.clone());
            }
        }
        changed.into_iter().for_each(|key| self.update_head(key));
        self.waiting_count = left + 1; // plus the one that is being added
        self.sweep_at = SWEEP_MIN.max(2 * self.waiting_count);
    }

    /// Updates the group's entry in `heads` after a change, and removes the group if it is idle.
    fn update_head(&mut self, key: Bytes) {
        let group = self.groups.get_mut(&key).expect("the caller checked that the group exists");
        let first = group.deliveries.front().map(|delivery| delivery.arrival);
        let head = if group.is_busy { None } else { first };
        let before = std::mem::replace(&mut group.head, head);
        let is_idle = !group.is_busy && first.is_none();
        if before != head {
            before.and_then(|arrival| self.heads.remove(&arrival));
            if let Some(arrival) = head {
                self.heads.insert(arrival, key.clone());
            }
        }
        if is_idle && self.groups.remove(&key).is_some_and(|group| group.needs_lease_check) {
            self.remember_lease_check(key);
        }
    }

    fn remember_lease_check(&mut self, key: Bytes) {
        if self.groups_to_check.len() >= GROUPS_TO_CHECK_MAX {
            self.groups_to_check.clear();
            self.check_all_groups = true;
        }
        if !self.check_all_groups {
            self.groups_to_check.insert(key);
        }
    }
}
