//! Cuts a shard's command down to what its feature level knows, before a queue sees it.
//!
//! An older replica rejects a command that it does not know, and ignores a field that it does not know. Below
//! a feature's level, a newer replica must do the same. So a queue can act on every field that it is given,
//! and asks for the level only where the same command has changed its meaning.

use std::borrow::Cow;

use phalanx_levels::Feature;

use super::{
    Append, AppendBatch, Attach, CommandKind, Receive, Settle, SettleAction, SettleItem, Transaction,
};

/// A copy of `$command` without the fields whose feature `$level` lacks; `None` if none of them is set.
macro_rules! without_newer {
    ($command:ident, $level:ident, { $($feature:ident: $($field:ident),+;)+ }) => {{
        let mut cut = Cow::Borrowed($command);
        $($(
            if !Feature::$feature.is_in($level) && is_set(&$command.$field) {
                cut.to_mut().$field = Default::default();
            }
        )+)+
        if let Cow::Owned(cut) = cut { Some(cut) } else { None }
    }};
}

impl CommandKind {
    /// Whether a shard at `level` applies the command. Otherwise it is `Unsupported`, whatever its queue is.
    #[inline]
    pub(crate) fn is_known_at(&self, level: u32) -> bool {
        match self {
            Self::Append(_) | Self::TrimTopic(_) => Feature::Offsets.is_in(level),
            Self::CatchUp(_) => Feature::LiveMoves.is_in(level),
            Self::ForgetSources(_) => Feature::FinishedTransfers.is_in(level),
            Self::Redeclare(_) | Self::EndIf(_) => Feature::Redeclarations.is_in(level),
            Self::Forget(_) => Feature::Forgetting.is_in(level),
            _ => Feature::Holds.is_in(level) || !self.needs_holds(),
        }
    }

    /// The command without the fields that `level` ignores; `None` if it has none, so that only such a
    /// command is copied.
    #[inline]
    pub(crate) fn as_of(&self, level: u32) -> Option<Self> {
        match self {
            Self::Receive(receive) => receive_as_of(receive, level).map(Self::Receive),
            Self::Attach(attach) => attach_as_of(attach, level).map(Self::Attach),
            Self::Settle(settle) => settle_as_of(settle, level).map(Self::Settle),
            Self::Transaction(all) => all.as_of(level).map(Self::Transaction),
            Self::Append(append) => append_as_of(append, level).map(Self::Append),
            Self::Detach(detach) => {
                without_newer!(detach, level, { Restarts: process_gone; Presence: wait; }).map(Self::Detach)
            }
            Self::SetWindow(window) => {
                without_newer!(window, level, { RetiredConsumers: retire; }).map(Self::SetWindow)
            }
            Self::Purge(purge) => {
                without_newer!(purge, level, { GatewayOptions: keep_in_flight, before, forget_dedup_ids; })
                    .map(Self::Purge)
            }
            Self::DeleteMessages(delete) => {
                without_newer!(delete, level, { Books: end_reason; }).map(Self::DeleteMessages)
            }
            Self::TrimTopic(trim) => {
                without_newer!(trim, level, { Books: unread_from, unread_end; }).map(Self::TrimTopic)
            }
            _ => None,
        }
    }

    /// Whether the command uses something that no node proposes below [`Feature::Holds`].
    fn needs_holds(&self) -> bool {
        let changes_headers = |settle: &Settle| settle.items.iter().any(|item| item.header_changes.is_some());
        match self {
            Self::Hold(_)
            | Self::SetCredit(_)
            | Self::CancelScheduled(_)
            | Self::PullWaiting(_)
            | Self::AssignSelected(_) => true,
            Self::Receive(receive) => receive.held || receive.keep_deferred || receive.include_ready,
            Self::Attach(attach) => {
                attach.held || attach.selective || attach.credit.is_some() || attach.received_through != 0
            }
            Self::Settle(settle) => changes_headers(settle),
            Self::Transaction(all) => {
                !all.held_states.is_empty()
                    || !all.cancels.is_empty()
                    || all.settles.iter().any(changes_headers)
            }
            _ => false,
        }
    }
}

impl Transaction {
    /// Whether `level` knows all kinds of its parts. Ignoring a take would leave its messages in two places.
    /// A transaction whose queue is gone is rejected for that reason first.
    pub(crate) fn has_known_parts(&self, level: u32) -> bool {
        (self.takes.is_empty() || Feature::Take.is_in(level))
            && (self.staged.is_empty() || Feature::LargeTransactions.is_in(level))
    }

    /// Like [`CommandKind::as_of`]. A move's journal has the parts of a transaction without their command.
    pub(crate) fn as_of(&self, level: u32) -> Option<Self> {
        let settles = each_as_of(&self.settles, |settle| settle_as_of(settle, level))?;
        Some(Self { settles, ..self.clone() })
    }
}

impl Append {
    /// Whether `level` knows all kinds of its batches. An append to no topic, or beyond the limits, is
    /// rejected for that reason first.
    pub(crate) fn has_known_batches(&self, level: u32) -> bool {
        Feature::LogTransactions.is_in(level)
            || !self.batches.iter().any(AppendBatch::needs_transactions_level)
    }
}

/// The group mode stays, here and in an attach: clearing it would ask for the default mode, whereas an older
/// level leaves the consumer's mode as it is.
fn receive_as_of(receive: &Receive, level: u32) -> Option<Receive> {
    without_newer!(receive, level, {
        ReceiverOptions: remember_ms;
        Ends: dead_letter_at_receive, renew_on_repeat, expire_deferred;
    })
}

fn attach_as_of(attach: &Attach, level: u32) -> Option<Attach> {
    without_newer!(attach, level, {
        GatewayOptions: exclusive, keep_leases;
        ConsumerProgress: progress;
        GroupWindow: group_window, receipts, resume_min_ms;
        RetiredConsumers: retired, negative_priority;
    })
}

fn settle_as_of(settle: &Settle, level: u32) -> Option<Settle> {
    let items = each_as_of(&settle.items, |item| item_as_of(item, level))?;
    Some(Settle { items, ..*settle })
}

fn item_as_of(item: &SettleItem, level: u32) -> Option<SettleItem> {
    let mut cut = without_newer!(item, level, {
        GatewayOptions: late, reject_details;
        FailedParks: failed;
        GroupModes: ack_order;
        SeenReleases: seen;
        Presence: expired;
    });
    // Late nacks came after late acks, in the same field.
    if !Feature::ReceiverOptions.is_in(level) && item.late.is_some() && item.action() == SettleAction::Nack {
        cut.get_or_insert_with(|| item.clone()).late = None;
    }
    cut
}

fn append_as_of(append: &Append, level: u32) -> Option<Append> {
    let batch_as_of = |batch: &AppendBatch| without_newer!(batch, level, { IgnoredLimits: ignores_limits; });
    let batches = each_as_of(&append.batches, batch_as_of)?;
    Some(Append { batches, ..*append })
}

/// The list with each part cut down; `None` if no part changes.
fn each_as_of<T: Clone>(parts: &[T], as_of: impl Fn(&T) -> Option<T>) -> Option<Vec<T>> {
    let cut = |part: &T| as_of(part).unwrap_or_else(|| part.clone());
    parts.iter().any(|part| as_of(part).is_some()).then(|| parts.iter().map(cut).collect())
}

fn is_set<T: Default + PartialEq>(field: &T) -> bool {
    *field != T::default()
}
