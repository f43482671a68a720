//! Moves a subscription within its topic's log: its start position, `Seek`, marks and replays.
//!
//! For a subscription that takes every message, only the cursor moves. One with a pattern or filter must know
//! which past messages match, and their payloads may not be in memory. So it waits at `ReplayRange::at` until
//! the leader has read them and proposed the matches (`Replay`). Meanwhile its topic keeps everything from
//! there on.

use super::copies::NO_PAST_COPIES;
use super::subscription::{ReplayRange, Subscription};
use crate::books::EndReason;
use crate::command::{Mark, Replay, Seek, TopicPosition, TopicPositionKind};
use crate::ids::{Sequence, TimestampMs};
use crate::limits::{MARKS_MAX, NAME_BYTES_MAX, REPLAY_MESSAGES_MAX};
use crate::queue::collections::seq_map::{CHUNK, bits, chunk_of};
use crate::queue::commands::purge::DeferredFree;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Rejection, Reply};
use crate::wall_clock::WallClock;

fn invalid(text: String) -> Reply {
    Reply::Rejected(Rejection::Invalid(text))
}

impl Queue {
    /// The first message that a position means. It may be gone already.
    fn resolve_position(
        &self,
        topic: &Self,
        position: &TopicPosition,
        wall: WallClock,
    ) -> Result<Sequence, String> {
        let kept = topic.first_readable();
        let end = topic.messages.next_sequence();
        let makes_copies = topic.topic().is_some_and(|topic| topic.copies_for(self.uid()));
        match &position.kind {
            // The machine resolves a backlog, from the feature level on that has it.
            None | Some(TopicPositionKind::Backlog(_)) => Err("a position of an unknown kind".into()),
            Some(TopicPositionKind::Earliest(_)) => Ok(kept),
            Some(TopicPositionKind::Latest(_)) if makes_copies => Ok(end),
            Some(TopicPositionKind::Latest(_)) => Ok(topic.released_end()),
            Some(TopicPositionKind::Sequence(sequence)) => Ok((*sequence).clamp(1, end)),
            Some(TopicPositionKind::Time(time_ms)) => Ok(topic.first_since(wall.machine_ms(*time_ms))),
            Some(TopicPositionKind::Mark(name)) => {
                let known = self.subscription().and_then(|subscription| subscription.marks.get(name));
                known.copied().ok_or_else(|| format!("the subscription has no mark {name:?}"))
            }
        }
    }

    /// The first message of a topic that was published at that time or later.
    fn first_since(&self, time_ms: TimestampMs) -> Sequence {
        let found = self.messages.first_since(self.first_readable(), time_ms);
        found.unwrap_or(self.messages.next_sequence())
    }

    /// Moves a subscription: it gives up all its messages, and those from the position on wait for it.
    pub(crate) fn seek(
        &mut self,
        context: &mut ApplyContext<'_>,
        seek: &Seek,
    ) -> (Reply, Option<DeferredFree>) {
        let Some(topic) = context.topic.as_deref() else {
            return (invalid("only a subscription can be moved".into()), None);
        };
        let kept = topic.first_readable();
        let sequence = match self.resolve_position(topic, &seek.position, context.wall) {
            Ok(sequence) if sequence >= kept => sequence,
            Ok(sequence) => {
                let text = format!(
                    "messages from sequence {sequence} on are not all kept any more: the first that is kept is {kept}"
                );
                return (invalid(text), None);
            }
            Err(why) => return (invalid(why), None),
        };
        let is_past = sequence < topic.messages.next_sequence();
        if is_past && topic.topic().is_some_and(|topic| topic.copies_for(self.uid())) {
            return (invalid(NO_PAST_COPIES.into()), None);
        }
        let rewound = self.unsettled_from(topic, sequence);
        let (_, deferred) = self.purge_all(context, EndReason::Skipped, rewound);
        if let Some(topic) = context.topic.as_deref_mut() {
            self.start_at(topic, sequence);
        }
        self.assign(context);
        (Reply::Position { sequence }, Some(deferred))
    }

    /// How many messages a subscription has from this one on.
    fn unsettled_from(&self, topic: &Self, from: Sequence) -> u64 {
        let waiting = match self.cursor() {
            Some(_) => self.waiting().0.min(topic.published_count(from..topic.messages.next_sequence())),
            None => self.waiting_from(topic, from).count() as u64,
        };
        waiting + self.messages.iter_from(from).count() as u64
    }

    /// Starts a new subscription at a position, or at the first message after it that is kept.
    pub(crate) fn start_at_position(&mut self, topic: &mut Self, position: &TopicPosition, wall: WallClock) {
        if let Ok(sequence) = self.resolve_position(topic, position, wall) {
            self.start_at(topic, sequence.max(topic.first_readable()));
        }
    }

    /// Switches a subscription from a cursor to a match bit for each waiting message.
    pub(crate) fn replace_cursor_with_matches(&mut self, topic: &mut Self) {
        self.switch_to_matches(topic);
        if let Some(topic) = topic.topic_mut() {
            topic.subscriptions.insert(self.uid(), false);
            topic.index.insert(self.uid(), None, None);
        }
    }

    /// Makes all messages from `sequence` on wait for a subscription, whose backlog must be empty.
    pub(super) fn start_at(&mut self, topic: &mut Self, sequence: Sequence) {
        if topic.needs_matches_from(sequence) && self.cursor().is_some() {
            self.replace_cursor_with_matches(topic);
        }
        let uid = self.uid();
        let end = topic.messages.next_sequence();
        let before = self.messages.move_cursor(sequence);
        let count = topic.published_count(sequence..end);
        let bytes = topic.bytes_from(sequence);
        let Some(subscription) = self.subscription_mut() else { return };
        if subscription.matches.is_none() {
            subscription.waiting = count;
            subscription.waiting_bytes = bytes;
            self.count_accepted(count.cast_signed());
            if let Some(topic) = topic.topic_mut() {
                topic.move_cursor(uid, before, sequence);
            }
        } else if sequence < end {
            subscription.replaying = Some(ReplayRange { at: sequence, end, narrows: false });
            if let Some(topic) = topic.topic_mut() {
                topic.pin(uid, sequence);
            }
        }
    }

    /// Adds the past messages that match, as a leader has found.
    pub(crate) fn replay(&mut self, context: &mut ApplyContext<'_>, replay: &Replay) -> Reply {
        let uid = self.uid();
        let version = self.version();
        let (Some(topic), Some(subscription)) = (context.topic.as_deref_mut(), self.subscription_mut())
        else {
            return invalid("only a subscription replays".into());
        };
        let asked = subscription.replaying.filter(|asked| {
            let fits = replay.from == asked.at && replay.from < replay.end && replay.end <= asked.end;
            fits && replay.version == version && replay.end - replay.from <= REPLAY_MESSAGES_MAX
        });
        let Some(ReplayRange { at, end, narrows }) = asked else {
            return invalid("the subscription does not wait for that".into());
        };
        let next = if narrows {
            let before = subscription.waiting;
            let next = subscription.narrow(topic, replay).unwrap_or(end);
            let dropped = before - subscription.waiting;
            self.count_end(EndReason::Filtered, dropped);
            next
        } else {
            self.add_replayed(topic, replay);
            topic.past_gap(replay.end)
        };
        let Some(subscription) = self.subscription_mut() else {
            return invalid("only a subscription replays".into());
        };
        subscription.replaying = (next < end).then_some(ReplayRange { at: next, end, narrows });
        let goes_on = subscription.replaying.is_some();
        if let Some(topic) = topic.topic_mut() {
            topic.unpin(uid, at);
            if goes_on {
                topic.pin(uid, next);
            }
        }
        self.assign(context);
        Reply::Done
    }

    fn add_replayed(&mut self, topic: &mut Self, replay: &Replay) {
        // One item for each chunk: no more than there were messages to look at.
        let chunks = chunk_of(replay.end - 1) - chunk_of(replay.from) + 1;
        for found in replay.matches.iter().take(usize::try_from(chunks).unwrap_or(usize::MAX)) {
            let in_range = found
                .chunk
                .checked_mul(CHUNK)
                .into_iter()
                .flat_map(|first| bits(found.bits).map(move |position| first.saturating_add(position)));
            for sequence in in_range.filter(|sequence| (replay.from..replay.end).contains(sequence)) {
                self.add_past_match(topic, sequence);
            }
        }
    }

    /// Its position: the first message that it has not settled, or may have to take.
    fn current_position(&self, topic: &Self) -> Sequence {
        let own = self.messages.iter().next().map(|(sequence, _)| sequence);
        let unseen =
            self.subscription().and_then(|subscription| subscription.replaying).map(|replaying| replaying.at);
        let waiting = self.waiting_from(topic, 0).next().map(|(sequence, _)| sequence);
        [own, unseen, waiting].into_iter().flatten().fold(topic.released_end(), Sequence::min)
    }

    /// Sets a mark at the subscription's position, or removes one.
    pub(crate) fn mark(&mut self, context: &ApplyContext<'_>, mark: &Mark) -> Reply {
        let Some(topic) = context.topic.as_deref() else {
            return invalid("only a subscription has marks".into());
        };
        if mark.name.is_empty() || mark.name.len() > NAME_BYTES_MAX {
            return invalid(format!("a mark has a name of 1 to {NAME_BYTES_MAX} bytes"));
        }
        let position = self.current_position(topic);
        let Some(subscription) = self.subscription_mut() else {
            return Reply::Rejected(Rejection::QueueGone);
        };
        if mark.remove {
            return match subscription.marks.remove(&mark.name) {
                Some(sequence) => Reply::Position { sequence },
                None => invalid(format!("the subscription has no mark {:?}", mark.name)),
            };
        }
        if subscription.marks.len() >= MARKS_MAX && !subscription.marks.contains_key(&mark.name) {
            return invalid(format!("a subscription has at most {MARKS_MAX} marks: remove one first"));
        }
        subscription.marks.insert(mark.name.clone(), position);
        Reply::Position { sequence: position }
    }

    pub(in crate::queue) fn marks(&self) -> Vec<(String, Sequence)> {
        let marks = self.subscription().into_iter().flat_map(|subscription| &subscription.marks);
        marks.map(|(name, sequence)| (name.clone(), *sequence)).collect()
    }

    /// The past messages that a leader must look at for it, if there are any.
    pub(crate) fn replaying(&self) -> Option<(&Subscription, ReplayRange)> {
        let subscription = self.subscription()?;
        Some((subscription, subscription.replaying?))
    }
}
