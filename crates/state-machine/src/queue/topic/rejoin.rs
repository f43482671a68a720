//! Reconnects a loaded subscription to its topic, and checks that the two agree.

use super::subscription::ReplayRange;
use crate::ids::Sequence;
use crate::invariants::ensure;
use crate::queue::Queue;

impl Queue {
    /// After a load: joins its topic again, and counts what waits.
    ///
    /// # Errors
    /// If the topic and the subscription contradict each other.
    pub(crate) fn rejoin(&mut self, topic: &mut Self) -> Result<(), String> {
        if self.messages.next_sequence() > topic.messages.next_sequence() {
            return Err("its cursor is beyond the end of its topic".into());
        }
        let source = self.subscription().map(|subscription| subscription.source.clone()).unwrap_or_default();
        topic
            .add_subscription(self.uid(), &source, self.cursor())
            .map_err(|rejection| rejection.to_string())?;
        if self.is_draining() {
            ensure(self.cursor().is_none(), "it is draining, and takes every message")?;
            self.stop_matching(topic);
        }
        let uid = self.uid();
        let end = topic.messages.next_sequence();
        let replaying = self.subscription().and_then(|subscription| subscription.replaying);
        if let Some(topic) = topic.topic_mut() {
            if self.cursor().is_some_and(|cursor| cursor < topic.kept_from) {
                return Err("its cursor is below what its topic keeps".into());
            }
            if let Some(ReplayRange { at, end: replay_end, narrows }) = replaying {
                if (at < topic.kept_from && topic.compact.is_none() && !narrows) || replay_end > end {
                    return Err("it replays what its topic does not keep".into());
                }
                topic.pin(uid, at);
            }
            self.held_in_topic().for_each(|sequence| topic.hold(sequence));
        }
        if topic.is_compact() && !topic.is_compacted_late() && self.cursor().is_some() {
            return Err("it has a cursor in a log that is compacted".into());
        }
        self.load_waiting_by_key(topic)?;
        self.count_waiting(topic)
    }

    fn count_waiting(&mut self, topic: &Self) -> Result<(), String> {
        let (waiting, waiting_bytes) = if self.subscription().is_some_and(|own| own.matches.is_none()) {
            topic.messages.size_from(self.messages.next_sequence())
        } else {
            let sizes = self.waiting_from(topic, 0).map(|(_, slot)| u64::from(slot.payload_bytes));
            sizes.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes))
        };
        let withheld = self.matches_from(topic.released_end()).filter(|at| topic.messages.get(*at).is_some());
        let match_count = waiting + withheld.count() as u64;
        let Some(subscription) = self.subscription_mut() else { return Ok(()) };
        subscription.waiting = waiting;
        subscription.waiting_bytes = waiting_bytes;
        if subscription.matches.as_ref().is_some_and(|matches| matches.count() != match_count) {
            return Err("it waits for messages that its topic does not have".into());
        }
        Ok(())
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(crate) fn check_subscription(&self, topic: &Self) -> Result<(), String> {
        let Some(subscription) = self.subscription() else { return Ok(()) };
        let waiting: Vec<u64> =
            self.waiting_from(topic, 0).map(|(_, slot)| u64::from(slot.payload_bytes)).collect();
        let counted = (subscription.waiting, subscription.waiting_bytes);
        if (waiting.len() as u64, waiting.iter().sum::<u64>()) != counted {
            return Err(format!("{} messages wait, counted {counted:?}", waiting.len()));
        }
        if let Some(ReplayRange { at, end, narrows }) = subscription.replaying {
            let known = subscription.matches.as_ref().and_then(|matches| matches.iter_from(at).next());
            let known = known.filter(|_| !narrows);
            if at >= end || self.messages.next_sequence() > at || known.is_some_and(|first| first < end) {
                return Err("it has matches in a part that it has not replayed".into());
            }
        }
        self.check_waiting_by_key(topic)?;
        if !subscription.released.is_empty() {
            return Err("the topic was not told of all that it is done with".into());
        }
        if subscription.matches.as_ref().is_some_and(|matches| matches.recompute() != matches.hash_sum) {
            return Err("sum of matches is wrong".into());
        }
        match self.messages.iter().find(|(sequence, _)| topic.messages.get(*sequence).is_none()) {
            Some((sequence, _)) => Err(format!("message {sequence} is not with the topic")),
            None => Ok(()),
        }
    }

    /// All messages that it holds in its topic.
    pub(crate) fn held_in_topic(&self) -> impl Iterator<Item = Sequence> + '_ {
        let own = self.messages.iter().map(|(sequence, _)| sequence);
        own.chain(self.matches_from(0))
    }
}
