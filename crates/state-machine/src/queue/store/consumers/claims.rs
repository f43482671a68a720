//! An index of the consumers that belong to a node's process, and have messages or can get some (a *claim*).
//! `commands::restarts` uses it to return the leases of a crashed process.
//!
//! A queue remembers closed and dead consumers for a while. The index saves each new consumer from scanning
//! them all.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{Consumer, ConsumerPhase, Consumers};
use crate::ids::Id128;
use crate::queue::collections::lazy::shared_default;
use crate::queue::commands::restarts::{Claim, NodeProcess};

/// Maximum number of streams that one search for a competing consumer examines.
const SCANNED_MAX: usize = 256;

shared_default!(BTreeSet<(Claim, Id128)>);

impl Consumer {
    /// The consumer's claim; `None` if it keeps no message from others, or if its id names no process.
    #[inline]
    pub(super) fn claim(&self) -> Option<Claim> {
        NodeProcess::of(self.id)?;
        let holds_any = self.in_flight > 0 || !self.owned_groups.key_hashes.is_empty();
        match self.phase {
            ConsumerPhase::Attached => Some(Claim::Stream),
            ConsumerPhase::Detached(_) => holds_any.then_some(Claim::Grace),
            ConsumerPhase::Unary(_) => holds_any.then_some(Claim::Receive),
        }
    }
}

impl Consumers {
    /// The consumers in this range of ids that had this claim at the last refresh.
    pub(in crate::queue) fn claimants(&self, claim: Claim, ids: Range<Id128>) -> impl Iterator<Item = Id128> {
        self.claims.range((claim, ids.start)..(claim, ids.end)).map(|(_, id)| *id)
    }

    /// The numbers of the consumers in this range of ids that have leases or groups, and are not attached.
    pub(in crate::queue) fn holders_without_stream(&self, ids: Range<Id128>) -> impl Iterator<Item = u64> {
        let holders = self.claimants(Claim::Grace, ids.clone()).chain(self.claimants(Claim::Receive, ids));
        holders.filter_map(move |id| self.number_of(id))
    }

    /// A bounded sample of the streams that take any message. Within a priority, the newest come first.
    pub(in crate::queue) fn competitors(&self) -> impl Iterator<Item = Id128> {
        let keys = self.attached.iter().rev().take(SCANNED_MAX);
        let streams = keys.filter_map(move |(.., number)| self.get(*number));
        streams.filter(|one| one.is_consuming() && !one.options.selective).map(|one| one.id)
    }

    #[inline]
    pub(super) fn index_claim(&mut self, id: Id128, old: Option<Claim>, new: Option<Claim>) {
        if old == new {
            return;
        }
        if let Some(claim) = old {
            self.claims.remove(&(claim, id));
        }
        self.claims.extend(new.map(|claim| (claim, id)));
        self.claims.free_if(BTreeSet::is_empty);
    }
}
