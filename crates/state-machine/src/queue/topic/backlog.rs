//! Copies a backlog: gives a subscription exactly the messages that another one, or it itself, has not
//! settled.
//!
//! The log may already have gaps among these messages, so the subscription holds all of them at once. If it
//! has a pattern or filter, a *narrowing* replay then removes those that do not match. The cost is linear in
//! the backlog, like that of adding a first filter.

use std::collections::BTreeMap;

use super::chunk_masks;
use super::copies::NO_PAST_COPIES;
use super::subscription::{ReplayRange, Subscription, takes_all};
use crate::books::EndReason;
use crate::command::{Backlog, Replay};
use crate::ids::Sequence;
use crate::queue::collections::seq_map::{bit_of, bits, chunk_of, first_in_chunk};
use crate::queue::commands::purge::DeferredFree;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Rejection, Reply};
use crate::wall_clock::WallClock;

/// The messages that a subscription is about to get.
pub(crate) struct BacklogCopy {
    masks_by_chunk: BTreeMap<u64, u64>,
    /// All of them have matched that subscription before.
    is_matched: bool,
    /// See [`Backlog::restart_ttl`].
    restarts_ttl: bool,
}

impl BacklogCopy {
    pub(super) fn of_matches(sequences: impl Iterator<Item = Sequence>) -> Self {
        Self { masks_by_chunk: chunk_masks(sequences), is_matched: true, restarts_ttl: false }
    }

    fn sequences(&self) -> impl Iterator<Item = Sequence> {
        let chunks = self.masks_by_chunk.iter();
        chunks.flat_map(|(chunk, mask)| bits(*mask).map(move |position| first_in_chunk(*chunk) + position))
    }
}

impl Queue {
    /// What this subscription would get from `origin`, the one that `backlog` names.
    pub(crate) fn copy_backlog(
        &self,
        origin: &Self,
        topic: &Self,
        backlog: Backlog,
        wall: WallClock,
    ) -> Result<BacklogCopy, Rejection> {
        let invalid = |why: &str| Err(Rejection::Invalid(why.into()));
        if self.binding_target().is_some() || self.settings().latest_only {
            return invalid("only a subscription without latest_only can take a backlog");
        }
        if origin.topic_uid() != Some(topic.uid()) {
            return invalid("the backlog must be that of a subscription of the same topic");
        }
        let is_matched = origin.uid() == self.uid() && !backlog.with_settled;
        if !is_matched && topic.topic().is_some_and(|topic| topic.copies_for(self.uid())) {
            return invalid(NO_PAST_COPIES);
        }
        if origin.replaying().is_some() {
            return invalid("the backlog is still being matched after a seek: try again");
        }
        let end = topic.messages.next_sequence();
        let from = match backlog.since_ms {
            0 => 1,
            since_ms => topic.messages.first_since(1, wall.machine_ms(since_ms)).unwrap_or(end),
        };
        let unsettled = origin.messages.iter_from(from).chain(origin.waiting_from(topic, from));
        let unsettled = unsettled.filter(|(sequence, _)| !origin.is_failed_match(*sequence));
        let log = topic.messages.iter_from(if backlog.with_settled { from } else { end });
        let all = unsettled.chain(log.filter(|(sequence, _)| topic.is_readable(*sequence)));
        let withheld =
            origin.matches_from(from.max(topic.released_end())).filter(|at| !origin.is_failed_match(*at));
        let masks_by_chunk = chunk_masks(all.map(|(sequence, _)| sequence).chain(withheld));
        Ok(BacklogCopy { masks_by_chunk, is_matched, restarts_ttl: backlog.restart_ttl })
    }

    /// Replaces all messages of a subscription with those of a copied backlog.
    pub(crate) fn seek_to_backlog(
        &mut self,
        context: &mut ApplyContext<'_>,
        copy: &BacklogCopy,
    ) -> (Reply, Option<DeferredFree>) {
        let released_end = context.topic.as_deref().map_or(0, Self::released_end);
        let rewound = copy.sequences().filter(|at| *at < released_end && self.has_unsettled(*at)).count();
        // The topic removes what this releases only in a later step, so the copy stays whole.
        let (_, deferred) = self.purge_all(context, EndReason::Skipped, rewound as u64);
        if let Some(subscription) = self.subscription_mut().filter(|_| copy.restarts_ttl) {
            subscription.ttl.restart(context.now_ms);
        }
        let sequence = context.topic.as_deref_mut().map_or(0, |topic| self.start_with_backlog(topic, copy));
        self.assign(context);
        (Reply::Position { sequence }, Some(deferred))
    }

    /// Whether this subscription has pulled a live message of its topic, or has yet to.
    fn has_unsettled(&self, sequence: Sequence) -> bool {
        if sequence < self.messages.next_sequence() {
            return self.messages.get(sequence).is_some();
        }
        let matches = self.subscription().and_then(|subscription| subscription.matches.as_ref());
        matches.is_none_or(|matches| matches.contains(sequence))
    }

    /// Lets these messages wait for a subscription for which none waits. Returns its position.
    pub(crate) fn start_with_backlog(&mut self, topic: &mut Self, copy: &BacklogCopy) -> Sequence {
        let uid = self.uid();
        let end = topic.messages.next_sequence();
        let Some(first) = copy.sequences().next() else { return end };
        if self.cursor().is_some() {
            let is_whole_tail = first >= topic.kept_from()
                && copy.sequences().count() as u64 == topic.published_count(first..end);
            if is_whole_tail && !topic.needs_matches_from(first) {
                self.start_at(topic, first);
                return first;
            }
            self.replace_cursor_with_matches(topic);
        }
        self.messages.move_cursor(first);
        self.count_accepted(copy.sequences().take_while(|at| *at < topic.released_end()).count() as i64);
        let Some(subscription) = self.subscription_mut() else { return first };
        copy.sequences().for_each(|sequence| subscription.add_match(topic, sequence, true));
        if !copy.is_matched
            && !takes_all(&subscription.source)
            && let Some(topic) = topic.topic_mut()
        {
            subscription.replaying = Some(ReplayRange { at: first, end, narrows: true });
            topic.pin(uid, first);
        }
        first
    }
}

impl Subscription {
    /// Drops the waiting messages in the range of a replay that it does not name. Returns the next one that
    /// waits after that range.
    pub(super) fn narrow(&mut self, topic: &mut Queue, replay: &Replay) -> Option<Sequence> {
        let named: BTreeMap<u64, u64> = replay.matches.iter().map(|one| (one.chunk, one.bits)).collect();
        let is_named = |at| named.get(&chunk_of(at)).is_some_and(|mask| mask & bit_of(at) != 0);
        let compared = self.matches.as_ref()?.iter_from(replay.from).take_while(|at| *at < replay.end);
        let failed: Vec<Sequence> = compared.filter(|sequence| !is_named(*sequence)).collect();
        failed.into_iter().for_each(|sequence| self.drop_match(topic, sequence));
        self.matches.as_ref()?.iter_from(replay.end).next()
    }
}
