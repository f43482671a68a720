//! Groups moves into calls.

use std::collections::HashSet;

use super::{Method, Move};
use crate::{MemoryPool, Reservation};

/// Moves in one call.
pub(super) const MESSAGES_MAX: usize = 512;
/// All copies in one call, unless a single one is larger, bytes.
pub(super) const CALL_BYTES_MAX: usize = 4 << 20;
/// A call holds each of its messages this many times: as it is encoded, and as the node has read it.
pub(super) const CALL_COPIES: usize = 2;
/// Targets of one transaction: it may name 64 queues, and one is the source.
const TARGETS_MAX: usize = 63;

pub(super) struct Batch<'a, T> {
    /// The moves; never empty. If there are several and they are not atomic, each has one copy, for the same
    /// target.
    pub(super) moves: &'a [Move<T>],
    pub(super) is_atomic: bool,
    /// One copy of each message was counted when it was fetched. This counts the others.
    _fan_out: Reservation,
}

impl<'a, T> Batch<'a, T> {
    /// The longest run at the front of `moves`, which must not be empty.
    pub(super) fn plan(moves: &'a [Move<T>], pool: &MemoryPool) -> Self {
        let is_send = moves[0].method == Method::Send;
        let mut fan_out = pool.empty_reservation();
        let mut targets = HashSet::new();
        let mut bytes = 0;
        let fits = |one: &&'a Move<T>| {
            let sizes = || one.copies.iter().map(|copy| copy.message.size());
            bytes += sizes().sum::<usize>();
            targets.extend(one.copies.iter().map(|copy| (&copy.namespace, &copy.queue)));
            let shares_call = match one.method {
                Method::Send => is_send && one.copies.len() == 1 && targets.len() == 1,
                _ => !is_send && targets.len() <= TARGETS_MAX,
            };
            shares_call
                && bytes <= CALL_BYTES_MAX
                && (one.copies.len() < 2 || fan_out.try_grow(CALL_COPIES * sizes().skip(1).sum::<usize>()))
        };
        let count = moves.iter().take(MESSAGES_MAX).take_while(fits).count();
        let is_atomic = if count == 0 { moves[0].method == Method::Transaction } else { !is_send };
        Self { moves: &moves[..count.max(1)], is_atomic, _fan_out: fan_out }
    }
}
