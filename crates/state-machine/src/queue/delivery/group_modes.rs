//! Group modes: how strictly ordering groups constrain a consumer (ADR 0082).
//!
//! - `Ordered`, the default: returning a message ends the later leases of its group.
//! - `KeepLeases`: the later leases stay. A protocol that cannot take back a delivery needs this.
//! - `Sticky`: also, priorities and selectors can reorder a group, as in JMS, and the consumer *owns* the
//!   group between messages, as on Artemis.
//! - `Labels`: leases do not hold the group, which is only a label, as on IBM MQ.
//!
//! A queue whose settings require order grants at most `KeepLeases`.

use phalanx_levels::Feature;

use crate::command::{GroupMode, QueueSettings, Receive};
use crate::ids::{Sequence, Token};
use crate::queue::Queue;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::store::messages::Rank;
use crate::reply::ReturnReason;

impl Queue {
    /// Sets the group mode and `returns_last` that a consumer's attach or receive asks for, as far as they
    /// are allowed.
    pub(in crate::queue) fn set_modes(
        &mut self,
        number: u64,
        wanted: GroupMode,
        returns_last: bool,
        level: u32,
    ) {
        if !Feature::GroupModes.is_in(level) {
            return;
        }
        let mode = self.granted_mode(Some(number), wanted);
        if mode != GroupMode::Sticky {
            self.disown_groups(number);
        }
        self.consumers.set_modes(number, mode, returns_last);
    }

    /// The mode that applies to a receive. A consumer with a stream keeps the stream's mode. A `number` of
    /// `None` is a new consumer.
    pub(in crate::queue) fn receiver_mode(&self, number: Option<u64>, wanted: GroupMode) -> GroupMode {
        match number.filter(|number| self.has_stream(*number)) {
            Some(number) => self.consumers.group_mode(number),
            None => self.granted_mode(number, wanted),
        }
    }

    pub(in crate::queue) fn mode_of_receive(&self, receive: &Receive, level: u32) -> GroupMode {
        if !Feature::GroupModes.is_in(level) {
            return GroupMode::Ordered;
        }
        self.receiver_mode(self.consumers.number_of(receive.consumer), receive.group_mode())
    }

    /// Whether a consumer is attached, or is expected to attach again.
    pub(in crate::queue) fn has_stream(&self, number: u64) -> bool {
        self.consumers.get(number).is_some_and(|consumer| !matches!(consumer.phase, ConsumerPhase::Unary(_)))
    }

    fn granted_mode(&self, number: Option<u64>, wanted: GroupMode) -> GroupMode {
        match number.and_then(|number| self.consumers.get(number)) {
            // The mode cannot change now: the consumer's leases may be in an order that no other mode allows.
            Some(consumer) if consumer.in_flight > 0 || consumer.hold.is_some() => consumer.group_mode,
            _ if asks_for_order(self.settings()) => wanted.min(GroupMode::KeepLeases),
            _ => wanted,
        }
    }

    /// Whether a consumer may get a ready message of an ordering group that it names by sequence.
    pub(in crate::queue) fn may_take_from(
        &self,
        chain_id: u32,
        sequence: Sequence,
        number: Option<u64>,
        mode: GroupMode,
    ) -> bool {
        let chain = self.messages.groups().chain(chain_id);
        match mode {
            GroupMode::Ordered | GroupMode::KeepLeases => {
                self.messages.is_next_for(chain_id, sequence, number)
            }
            GroupMode::Sticky => self
                .consumers
                .get(chain.holder)
                .is_none_or(|holder| Some(chain.holder) == number && !holder.is_group_full(chain.leased)),
            GroupMode::Labels => true,
        }
    }

    /// Whether later messages of the group may overtake a message that this consumer returns with a delay.
    pub(super) fn delay_lets_group_pass(&self, number: u64, reason: ReturnReason) -> bool {
        let mode = self.consumers.group_mode(number);
        // A release with a delay means that this consumer cannot use the message, and wants the ones behind
        // it.
        let is_wanted = mode.lets_pass() || (mode.keeps_leases() && !reason.is_attempt());
        is_wanted && !asks_for_order(self.settings())
    }

    /// The first *urgent* message (one that overtakes its group by priority) and its consumer. `None` unless
    /// it ranks before all `others`, and the stream that is next in turn has a mode that allows this.
    #[inline]
    pub(super) fn pick_urgent(&self, others: [Option<Rank>; 2]) -> Option<(Rank, u64)> {
        let rank =
            self.messages.first_urgent().filter(|rank| others.iter().flatten().all(|other| rank < other))?;
        let number = self.consumers.pick(self.bytes_of(rank.sequence()))?;
        self.consumers.group_mode(number).lets_pass().then_some((rank, number))
    }

    /// Makes the consumer of a new lease the owner of its group, if its mode is `Sticky`. A stream with a
    /// selector owns no groups, because messages that it does not match would be stuck.
    pub(super) fn own_group_of(&mut self, token: Token) {
        let Some(&lease) = self.messages.leases().get(token) else { return };
        let may_own = self.consumers.get(lease.consumer).is_some_and(|consumer| {
            consumer.group_mode == GroupMode::Sticky
                && consumer.attached()
                && !consumer.options.selective
                && !consumer.options.retired
        });
        if may_own && allows_owners(self.settings()) {
            self.messages.own_group(&mut self.consumers, lease.consumer, lease.sequence);
        }
    }

    pub(in crate::queue) fn disown_groups(&mut self, number: u64) {
        self.messages.disown_groups(&mut self.consumers, number, 0);
    }

    /// Frees the sticky groups of a stream that retires, because its transaction may continue on the next
    /// consumer.
    pub(in crate::queue) fn leave_groups(&mut self, number: u64) {
        if self.consumers.group_mode(number) == GroupMode::Sticky {
            self.disown_groups(number);
            self.messages.set_all_apart(&mut self.consumers, number);
        }
    }

    /// Ends all ownership of groups if the queue's settings no longer allow it.
    #[inline]
    pub(super) fn disown_if_ruled_out(&mut self) {
        while let Some(owner) = self.consumers.any_owner().filter(|_| !allows_owners(self.settings())) {
            self.disown_groups(owner);
        }
    }
}

/// Whether consumers may own groups. With a single active consumer or with forwarding, a group's messages
/// would wait for an owner that gets no deliveries.
pub(super) fn allows_owners(settings: &QueueSettings) -> bool {
    !settings.single_active && settings.forward_to_uid == 0 && settings.forward_to.is_empty()
}

fn asks_for_order(settings: &QueueSettings) -> bool {
    settings.strict
        || settings.latest_only
        || settings.exhausted_block
        || settings.batch_by_group
        || settings.requires_group
}
