//! Fair queues (`fair_by`): deliveries go round-robin between tenants, however many messages each has
//! waiting.
//!
//! A header names the tenant of a message. All messages without that header share one tenant. When a message
//! first becomes deliverable it gets a *round*: one more than both the round of its tenant's last message,
//! and the highest round that deliveries have *reached*. Earlier rounds are delivered first. When a message
//! is delivered or removed, its tenant's next message moves up to close any gap. So every tenant with a
//! backlog has one message in each round, and a new tenant waits at most for the rest of the current round.
//! Each priority has its own rounds.
//!
//! Invariant: a tenant's first undelivered message is at most one round after the reached one.
//!
//! A message that is delayed, parked or in the outbox has a tenant but no round. It gets one when it is
//! offered again.
//!
//! When `fair_by` is removed, new messages all share one tenant until the last message with a round is gone.
//! Messages from before `fair_by` was set have no round, and come first.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_levels::Feature;

use super::Messages;
use super::rank::Rank;
use super::slot::Slot;
use crate::digest;
use crate::ids::Sequence;
use crate::queue::Queue;
use crate::queue::store::consumers::Consumers;
use crate::queue::topic::attributes::Attributes;
use crate::rows::RoundRow;

/// The tenant of a message, and the round in which it is offered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FairShare {
    /// Hash of the priority and the header value, never 0. Two tenants whose hashes collide share their
    /// rounds.
    pub(super) tenant: u64,
    /// The round, from 1; 0 while the message is delayed, parked or in the outbox.
    pub(super) round: u64,
}

impl FairShare {
    fn hash(self, sequence: Sequence) -> u64 {
        digest::words(54, &[sequence, self.tenant, self.round])
    }
}

/// The round that a message vacates when it is delivered or removed.
#[derive(Clone, Copy)]
pub(in crate::queue) struct Vacancy {
    share: FairShare,
    priority: i32,
    move_up: MoveUp,
}

/// How far the tenant's next message moves up.
#[derive(Clone, Copy)]
enum MoveUp {
    /// To the round after the reached one, because the tenant has had its turn.
    ToNextRound,
    /// Like `ToNextRound`, but not past other messages of the tenant. A message that was parked has got a
    /// round behind them.
    ToNextFreeRound,
    /// Into the vacated round, but not past other messages of the tenant.
    InOrder,
    /// Into the vacated round in any case. This is the behaviour below [`Feature::TenantOrder`].
    Passing,
}

impl Vacancy {
    pub(super) fn after_delivery(share: FairShare, priority: i32) -> Self {
        Self { share, priority, move_up: MoveUp::ToNextRound }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Rounds {
    shares: BTreeMap<Sequence, FairShare>,
    /// Messages that have a round, by tenant and round.
    by_tenant: BTreeMap<(u64, u64), Sequence>,
    /// The highest round that a message was delivered from, by stored priority.
    reached: BTreeMap<u32, u64>,
    /// Sum of the hashes of all shares and of `reached`.
    pub(super) hash_sum: u64,
}

fn hash_of_reached(priority: u32, round: u64) -> u64 {
    digest::words(55, &[u64::from(priority), round])
}

impl Rounds {
    pub(super) fn share_of(&self, sequence: Sequence) -> Option<FairShare> {
        if self.shares.is_empty() { None } else { self.shares.get(&sequence).copied() }
    }

    /// The rank of a message among those that may be offered.
    pub(super) fn rank(&self, sequence: Sequence, slot: &Slot) -> Rank {
        let round = self.share_of(sequence).map_or(0, |share| share.round);
        Rank::new(slot.priority(), round, sequence)
    }

    /// Whether no message has this tenant and round yet.
    pub(super) fn is_free(&self, share: FairShare) -> bool {
        !self.by_tenant.contains_key(&(share.tenant, share.round))
    }

    /// Sets the tenant and round of a message, replacing any that it had.
    pub(super) fn put(&mut self, sequence: Sequence, share: FairShare) {
        self.forget(sequence);
        self.shares.insert(sequence, share);
        self.hash_sum = self.hash_sum.wrapping_add(share.hash(sequence));
        if share.round != 0 {
            self.by_tenant.insert((share.tenant, share.round), sequence);
        }
    }

    /// Removes the tenant and round of a message that is gone or no longer needs them.
    #[inline]
    pub(super) fn forget(&mut self, sequence: Sequence) {
        if self.shares.is_empty() {
            return;
        }
        if let Some(share) = self.shares.remove(&sequence) {
            self.hash_sum = self.hash_sum.wrapping_sub(share.hash(sequence));
            self.by_tenant.remove(&(share.tenant, share.round));
        }
    }

    /// Takes a message out of its round while it is not deliverable. It keeps its tenant.
    pub(super) fn suspend(&mut self, sequence: Sequence) {
        if let Some(share) = self.share_of(sequence) {
            self.put(sequence, FairShare { round: 0, ..share });
        }
    }

    /// Gives a message that has become deliverable the next round of its tenant.
    pub(super) fn assign_round(&mut self, sequence: Sequence, tenant: u64, priority: i32) {
        let last = self.by_tenant.range((tenant, 0)..=(tenant, u64::MAX)).next_back();
        let last = last.map_or(0, |((_, round), _)| *round);
        self.put(sequence, FairShare { tenant, round: last.max(self.reached(priority)) + 1 });
    }

    fn reached(&self, priority: i32) -> u64 {
        self.reached.get(&priority.cast_unsigned()).copied().unwrap_or(0)
    }

    /// The message that moves up when its tenant vacates a round, and its new share. Only messages after the
    /// reached round move up, and none of those was ever delivered.
    fn next_to_move_up(&self, vacancy: Vacancy) -> Option<(Sequence, FairShare)> {
        let vacated = vacancy.share;
        let reached = self.reached(vacancy.priority);
        let behind = (vacated.tenant, vacated.round.max(reached) + 1)..=(vacated.tenant, u64::MAX);
        let ((tenant, round), sequence) = self.by_tenant.range(behind).next()?;
        let free_from = |first: u64| {
            let mut between = self.by_tenant.range((*tenant, first)..(*tenant, *round));
            between.next_back().map_or(first, |((_, taken), _)| taken + 1)
        };
        let free = match vacancy.move_up {
            MoveUp::ToNextRound => reached + 1,
            MoveUp::ToNextFreeRound => free_from(reached + 1),
            MoveUp::InOrder => free_from(vacated.round),
            MoveUp::Passing => vacated.round,
        };
        (vacated.round != 0 && free < *round)
            .then_some((*sequence, FairShare { tenant: *tenant, round: free }))
    }

    /// Advances the reached round to that of a message that is being delivered.
    pub(super) fn record_delivery(&mut self, share: Option<FairShare>, priority: i32) {
        if let Some(FairShare { round, .. }) = share.filter(|share| share.round > self.reached(priority)) {
            self.put_reached(RoundRow { priority: priority.cast_unsigned(), round });
        }
    }

    pub(super) fn put_reached(&mut self, row: RoundRow) {
        let before = self.reached.insert(row.priority, row.round);
        let before = before.map_or(0, |round| hash_of_reached(row.priority, round));
        self.hash_sum =
            self.hash_sum.wrapping_sub(before).wrapping_add(hash_of_reached(row.priority, row.round));
    }

    pub(super) fn reached_rows(&self) -> Vec<RoundRow> {
        self.reached.iter().map(|(&priority, &round)| RoundRow { priority, round }).collect()
    }

    /// Whether no two messages of a tenant share a round. For tests.
    pub(super) fn has_unique_rounds(&self) -> bool {
        self.by_tenant.len() == self.shares.values().filter(|share| share.round != 0).count()
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.shares.pop_first().is_some() | self.by_tenant.pop_first().is_some()
    }
}

impl Messages {
    /// Whether any message has a round.
    pub(in crate::queue) fn has_rounds(&self) -> bool {
        !self.table.rounds.by_tenant.is_empty()
    }

    /// Gives a round to a message that is deliverable again. If the queue is no longer fair, the message
    /// drops its tenant instead.
    pub(super) fn restore_round(&mut self, sequence: Sequence, is_fair: bool) {
        let Some(FairShare { tenant, round: 0 }) = self.table.rounds.share_of(sequence) else { return };
        if !is_fair {
            return self.table.rounds.forget(sequence);
        }
        let priority = self.get(sequence).map_or(0, |slot| slot.priority());
        self.table.rounds.assign_round(sequence, tenant, priority);
    }

    /// The vacancy that a message will leave if it is removed without a delivery. Call this before removing
    /// it.
    pub(in crate::queue) fn vacancy_of(&self, sequence: Sequence, level: u32) -> Option<Vacancy> {
        let share = self.table.rounds.share_of(sequence)?;
        let slot = self.table.get(sequence)?;
        let move_up = match slot.attempts {
            0 if Feature::TenantOrder.is_in(level) => MoveUp::InOrder,
            0 => MoveUp::Passing,
            1.. if Feature::FreeRounds.is_in(level) => MoveUp::ToNextFreeRound,
            1.. => MoveUp::ToNextRound,
        };
        Some(Vacancy { share, priority: slot.priority(), move_up })
    }

    /// Moves the tenant's next message up after a vacancy, and offers it at its new rank.
    pub(in crate::queue) fn close_round_gap(&mut self, consumers: &mut Consumers, vacancy: Option<Vacancy>) {
        let next = vacancy.and_then(|vacancy| self.table.rounds.next_to_move_up(vacancy));
        let Some((sequence, share)) = next else { return };
        let before = self.table.rank_of(sequence);
        self.table.rounds.put(sequence, share);
        // The empty change marks the message's checkpoint row as dirty, because that row stores the round.
        self.table.change(sequence, |_| {});
        if let Some(chain_id) = self.chain_of_message(sequence) {
            self.refresh_offer(consumers, chain_id);
        } else if before.is_some_and(|before| self.ungrouped_ready.remove(before)) {
            self.offer_ungrouped(sequence);
        }
    }
}

impl Queue {
    /// Whether new messages get a round.
    pub(in crate::queue) fn is_fair(&self) -> bool {
        !self.settings().fair_by.is_empty() || self.messages.has_rounds()
    }

    /// The tenant of a message in a fair queue.
    pub(in crate::queue) fn tenant_of(&self, payload: &Bytes, priority: i32) -> u64 {
        let header = self.settings().fair_by.as_str();
        // A message that does not decode counts as one without the header.
        let attributes = if header.is_empty() { None } else { Attributes::of(payload).ok() };
        let value = attributes.as_ref().and_then(|attributes| attributes.header(header));
        let value = value.map_or(0, |value| digest::bytes(value));
        digest::words(56, &[u64::from(priority.cast_unsigned()), value]).max(1)
    }
}
