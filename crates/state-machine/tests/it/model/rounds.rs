//! `fair_by` by the contract: tenants whose messages wait take turns.

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_state_machine::books::EndReason;

use super::queue::{FairShare, MessageState, Queue};

/// The header that names a tenant.
pub const HEADER: &str = "t";
/// Beginning of an encoded message whose only header is that one, with a value of one byte.
const BEFORE_TENANT: &[u8] = b"\x12\x06\x0a\x01t\x12\x01";

/// An encoded message of a tenant.
pub fn payload_of(tenant: u8) -> Vec<u8> {
    [BEFORE_TENANT, &[tenant]].concat()
}

fn tenant_of(payload: &Bytes) -> Option<u8> {
    payload.strip_prefix(BEFORE_TENANT)?.first().copied()
}

impl Queue {
    pub fn is_fair(&self) -> bool {
        !self.settings.fair_by.is_empty()
            || self.messages.iter().any(|one| one.share.is_some_and(|turn| turn.round > 0))
    }

    /// Adds the messages from this one on to a fair queue.
    pub fn assign_shares(&mut self, first: u64) {
        let new = self.messages.iter().position(|message| message.sequence >= first);
        for index in new.unwrap_or(self.messages.len())..self.messages.len() {
            let names = !self.settings.fair_by.is_empty();
            let message = &mut self.messages[index];
            let tenant = tenant_of(&message.payload).filter(|_| names);
            message.share = Some(FairShare { tenant, round: 0 });
            if message.state == MessageState::Ready {
                self.assign_round(index);
            }
        }
    }

    /// A message can be delivered from now on. It gets the round after the last one of its tenant, and none
    /// that is over.
    pub fn assign_round(&mut self, index: usize) {
        let Some(FairShare { tenant, round: 0 }) = self.messages[index].share else { return };
        if !self.is_fair() {
            self.messages[index].share = None;
            return;
        }
        let priority = self.messages[index].priority;
        let same = self.messages.iter().filter(|one| one.priority == priority);
        let rounds = same.filter_map(|one| one.share).filter(|turn| turn.tenant == tenant);
        let last = rounds.map(|turn| turn.round).max().unwrap_or(0);
        self.messages[index].share =
            Some(FairShare { tenant, round: last.max(self.reached_by(priority)) + 1 });
    }

    fn reached_by(&self, priority: u32) -> u64 {
        self.reached.get(&priority).copied().unwrap_or(0)
    }

    /// A message was delivered or removed: the next one of its tenant that nobody has had moves up if there
    /// is a gap, and into the same round if nothing was delivered of it. It passes none of its tenant.
    pub fn close_round_gap(&mut self, left: Option<FairShare>, priority: u32, handed_out: bool) {
        let Some(FairShare { tenant, round: left @ 1.. }) = left else { return };
        let reached = self.reached_by(priority);
        let mut free = if handed_out { reached + 1 } else { left };
        if Feature::TenantOrder.is_in(self.level) {
            let shares =
                self.messages.iter().filter(|one| one.priority == priority).filter_map(|one| one.share);
            let ahead = shares.filter(|turn| turn.tenant == tenant && turn.round <= left.max(reached));
            free = ahead.map(|turn| turn.round + 1).fold(free, u64::max);
        }
        let same = self.messages.iter_mut().filter(|one| one.priority == priority);
        let shares = same.filter_map(|one| one.share.as_mut());
        let behind = shares.filter(|turn| turn.tenant == tenant && turn.round > left.max(reached));
        if let Some(next) = behind.min_by_key(|turn| turn.round) {
            next.round = next.round.min(free);
        }
    }

    /// Removes a message that nobody has.
    pub fn remove_message(&mut self, index: usize, reason: EndReason) {
        self.note_end(reason);
        let message = self.messages.remove(index);
        self.close_round_gap(message.share, message.priority, message.attempts > 0);
    }
}
