//! `latest_only` subscriptions (conflation): when a newer message of a key arrives, the older one is dropped
//! unless it is leased.
//!
//! Such a subscription always has a match bit for each waiting message, so that single ones can be removed. A
//! message without a key replaces no other. In a `strict` subscription, all messages count as having the same
//! key.
//!
//! Invariant: at most one message of a key waits in the topic, and a message that is not leased is the last
//! one in its chain.

use super::subscription::Subscription;
use crate::books::EndReason;
use crate::digest;
use crate::ids::Sequence;
use crate::queue::Queue;
use crate::queue::collections::seq_map::{bit_of, chunk_of};
use crate::queue::store::messages::{NO_GROUP, STRICT_GROUP, SlotState};

impl Subscription {
    /// Puts a message in place of the waiting one of its key; `false` if it is itself the older one.
    pub(super) fn supersede(&mut self, topic: &mut Queue, key: u32, sequence: Sequence) -> bool {
        let before = self.waiting_by_key.get(&key).copied();
        if before.is_some_and(|before| before > sequence) {
            return false;
        }
        self.waiting_by_key.insert(key, sequence);
        if let Some(before) = before {
            self.drop_match(topic, before);
        }
        true
    }

    /// Drops a waiting message that was not pulled.
    pub(super) fn drop_match(&mut self, topic: &mut Queue, sequence: Sequence) {
        let bytes = topic.bytes_of(sequence);
        let Some(matches) = &mut self.matches else { return };
        matches.change(chunk_of(sequence), |bits| bits & !bit_of(sequence));
        if sequence < topic.released_end() {
            self.waiting -= 1;
            self.waiting_bytes -= u64::from(bytes);
        }
        topic.release(sequence);
    }

    /// Forgets a waiting message that was pulled.
    pub(super) fn forget_waiting(&mut self, sequence: Sequence, key: Option<u32>) {
        if let Some(key) = key.filter(|key| self.waiting_by_key.get(key) == Some(&sequence)) {
            self.waiting_by_key.remove(&key);
        }
    }
}

impl Queue {
    /// The key by which messages of a topic's group replace each other; `None`: they do not.
    pub(in crate::queue) fn conflation_key(&self, topic_group: u32) -> Option<u32> {
        match (self.settings().latest_only, self.settings().strict) {
            (false, _) => None,
            (true, true) => Some(STRICT_GROUP),
            (true, false) => (topic_group != NO_GROUP).then_some(topic_group),
        }
    }

    /// A newer message of a key has come: drops the older ones that were pulled and are not leased.
    pub(in crate::queue) fn conflate_with(&mut self, topic: &Self, topic_group: u32, newest: Sequence) {
        if self.conflation_key(topic_group).is_none() {
            return;
        }
        let key = topic.messages.groups().key(topic_group);
        let own = if self.settings().strict {
            Some(STRICT_GROUP)
        } else {
            self.messages.groups().find(&key, digest::bytes(&key))
        };
        if let Some(chain_id) = own {
            self.conflate(chain_id, newest);
        }
    }

    /// Drops all but the newest message of the same key as one that has come or was returned, except leased
    /// ones.
    pub(in crate::queue) fn conflate_group_of(&mut self, topic: Option<&Self>, sequence: Sequence) {
        if !self.settings().latest_only {
            return;
        }
        let Some(chain_id) = self.messages.chain_of_message(sequence) else { return };
        let group = topic.and_then(|topic| topic.messages.get(sequence)).map_or(NO_GROUP, |slot| slot.group);
        let waiting =
            self.conflation_key(group).and_then(|key| self.subscription()?.waiting_by_key.get(&key).copied());
        let newest = self.messages.groups().chain(chain_id).tail.max(waiting.unwrap_or(0));
        self.conflate(chain_id, newest);
    }

    /// Drops the messages of a chain before `newest` that are not leased.
    fn conflate(&mut self, chain_id: u32, newest: Sequence) {
        let mut next = self.messages.groups().chain(chain_id).first_unleased;
        while next != 0 && next < newest {
            let Some(slot) = self.messages.get(next) else { return };
            if slot.state != SlotState::Leased {
                self.remove_without_round(next, EndReason::Superseded);
            }
            next = slot.next;
        }
    }

    /// After a load: finds the waiting message of each key.
    pub(in crate::queue) fn load_waiting_by_key(&mut self, topic: &Self) -> Result<(), String> {
        if !self.settings().latest_only {
            return Ok(());
        }
        let waiting: Vec<(Sequence, u32)> =
            self.waiting_from(topic, 0).map(|(sequence, slot)| (sequence, slot.group)).collect();
        for (sequence, group) in waiting {
            let Some(key) = self.conflation_key(group) else { continue };
            let known = self
                .subscription_mut()
                .and_then(|subscription| subscription.waiting_by_key.insert(key, sequence));
            if known.is_some() {
                return Err("two messages of a key wait in a latest-only subscription".into());
            }
        }
        Ok(())
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(in crate::queue) fn check_waiting_by_key(&self, topic: &Self) -> Result<(), String> {
        let Some(subscription) = self.subscription() else { return Ok(()) };
        let mut newest = std::collections::BTreeMap::new();
        for (sequence, slot) in self.waiting_from(topic, 0) {
            if let Some(key) = self.conflation_key(slot.group) {
                newest.insert(key, sequence);
            }
        }
        if newest == subscription.waiting_by_key {
            Ok(())
        } else {
            Err(format!("the waiting messages of each key are not {:?}", subscription.waiting_by_key))
        }
    }
}
