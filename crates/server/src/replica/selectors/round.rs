//! Distributes the known matches among the searches of a queue.
//!
//! A round runs within one read of the state machine, and does no I/O. Streams are served first, and then the
//! other searches in order of arrival. The result is a [`Plan`], which the task carries out.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_state_machine::command::{GroupMode, SelectedMessages};
use phalanx_state_machine::ids::{Id128, Sequence};
use phalanx_state_machine::limits::SELECTED_PER_COMMAND_MAX;
use phalanx_state_machine::machine::SelectorView;
use tokio::sync::oneshot;

use super::scans::Scans;
use super::{Found, Search, SearchKind, fair_queue};

/// What the task must do after a round.
#[derive(Default)]
pub(super) struct Plan {
    /// The messages to lease to each stream.
    pub(super) streams: Vec<SelectedMessages>,
    /// Each channel closes when a receive has tried to lease the messages that it was given.
    pub(super) claims: Vec<oneshot::Receiver<()>>,
    /// The state machine has messages to deliver, or to pull from a topic, so a command must be proposed.
    pub(super) needs_command: bool,
    /// Unexamined messages remain, so another round is needed even if the queue does not change.
    pub(super) is_behind: bool,
}

struct Round<'a> {
    view: &'a SelectorView<'a>,
    scans: &'a mut Scans,
    /// Messages that no further search may get: they are already assigned, or must be examined again.
    taken: BTreeSet<Sequence>,
    plan: Plan,
}

/// Completes the searches that have a result, and plans the leases of streams.
pub(super) fn distribute(view: &SelectorView<'_>, scans: &mut Scans, searches: &mut [Search]) -> Plan {
    scans.validate(view);
    let plan = Plan { is_behind: !scans.changed.is_empty(), ..Plan::default() };
    let mut round = Round { view, taken: scans.changed.clone(), scans, plan };
    if view.is_fair() {
        let leasing = searches.iter_mut().filter(|search| !matches!(search.kind, SearchKind::List { .. }));
        leasing.for_each(|search| search.finish(Err(fair_queue())));
    }
    round.serve_streams(searches);
    searches.iter_mut().filter(|search| search.is_open()).for_each(|search| round.try_complete(search));
    round.plan.needs_command |= !round.plan.streams.is_empty() || view.others_wait();
    round.plan
}

impl Round<'_> {
    /// Assigns matches to the streams that have room, within the limit of one command.
    fn serve_streams(&mut self, searches: &[Search]) {
        let mut open = Vec::new();
        for search in searches.iter().filter(|search| search.is_open()) {
            if let SearchKind::Stream { consumer, incarnation } = search.kind
                && let Some(room) = self.view.room(consumer, incarnation)
            {
                open.push((room, search, consumer, incarnation));
            }
        }
        // The order of `StreamRoom` puts the highest priority first, and then the fewest messages in flight.
        open.sort_by_key(|(room, ..)| *room);
        // Streams with the same selector and priority get equal shares.
        let mut unserved = BTreeMap::<_, usize>::new();
        for (room, search, ..) in &open {
            *unserved.entry((room.priority, search.selector.text())).or_default() += 1;
        }
        let mut left = SELECTED_PER_COMMAND_MAX;
        for (room, search, consumer, incarnation) in open {
            let peers = unserved.entry((room.priority, search.selector.text())).or_insert(1);
            // Pick enough for all unserved peers, then keep this stream's share, as far as its window allows.
            let mut sequences = self.pick(search, consumer, left.min(room.messages * *peers));
            sequences.truncate(sequences.len().div_ceil(*peers));
            sequences.truncate(self.view.fitting_count(room, &sequences));
            *peers -= 1;
            if !sequences.is_empty() {
                left -= sequences.len();
                self.taken.extend(&sequences);
                self.plan.streams.push(SelectedMessages { consumer, incarnation, sequences });
            }
        }
    }

    /// Completes a drain, receive or listing if its result is known.
    fn try_complete(&mut self, search: &mut Search) {
        let is_complete = self.is_complete(search);
        match search.kind {
            SearchKind::Stream { .. } => {}
            SearchKind::Drain { consumer, incarnation } => {
                let is_served = self.plan.streams.iter().any(|stream| stream.consumer == consumer);
                let is_drained = self.view.room(consumer, incarnation).is_none_or(|room| {
                    let next = self.pick(search, consumer, 1);
                    is_complete && !is_served && self.view.fitting_count(room, &next) == 0
                });
                if is_drained {
                    search.finish(Ok(Found::default()));
                }
            }
            SearchKind::Receive { consumer, count_max, waits, .. } => {
                let sequences = self.pick(search, consumer, count_max);
                if !sequences.is_empty() {
                    let (claim, released) = oneshot::channel();
                    self.plan.claims.push(released);
                    self.taken.extend(&sequences);
                    search.finish(Ok(Found { sequences, _claim: Some(claim) }));
                } else if is_complete && !waits {
                    search.finish(Ok(Found::default()));
                }
            }
            SearchKind::List { from, count_max } => {
                let scan = self.scans.of(&search.selector);
                if is_complete || scan.end >= self.view.end() {
                    let sequences = self.view.list(&scan.matches, from, count_max);
                    search.finish(Ok(Found { sequences, _claim: None }));
                } else {
                    self.plan.is_behind = true;
                }
            }
        }
        if is_complete {
            search.goal = None;
        }
    }

    /// Whether all messages up to the search's goal have been examined.
    fn is_complete(&mut self, search: &Search) -> bool {
        self.scans.of(&search.selector).end
            >= search.goal.unwrap_or(Sequence::MAX).min(self.view.waiting_end())
    }

    /// Picks up to `count_max` matches that `consumer` may lease, and notes in the plan whether more work
    /// remains.
    fn pick(&mut self, search: &Search, consumer: Id128, count_max: usize) -> Vec<Sequence> {
        // Until the scan is complete, take only the highest priority: an unexamined message might outrank any
        // other match.
        let priority_min = if self.is_complete(search) { i32::MIN } else { self.view.highest_priority() };
        let scan = self.scans.of(&search.selector);
        self.plan.is_behind |= scan.end < self.view.end();
        self.plan.needs_command |= self.view.end() < self.view.waiting_end();
        let mode = if let SearchKind::Receive { mode, .. } = search.kind { mode } else { GroupMode::Ordered };
        self.view.pick(&mut scan.matches, consumer, mode, count_max, priority_min, &self.taken)
    }
}
