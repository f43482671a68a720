//! The state that only a topic or only a subscription has, and how it is stored in the queue's row.

use super::Topic;
use super::backlog_ttl::BacklogTtl;
use super::gaps::Gaps;
use super::matches::Matches;
use super::record_log::RecordLog;
use super::retain::RetainedTail;
use super::subscription::{ReplayRange, Subscription};
use crate::command::{PutQueue, QueueKind, QueueSettings};
use crate::digest::{self, words_if_used};
use crate::invariants::ensure;
use crate::limits::{COUNTER_END, MARKS_MAX};
use crate::machine::LoadError;
use crate::queue::collections::seq_map::{CHUNK, first_in_chunk};
use crate::queue::persist::rows::RowWriter;
use crate::queue::store::messages::MessageOrder;
use crate::rows::{MarkRow, MatchRow, QueueRow};

/// The kind of a queue, and what only that kind has.
#[derive(Debug)]
pub(in crate::queue) enum Role {
    Queue,
    Topic(Box<Topic>),
    Subscription(Box<Subscription>),
}

impl Role {
    pub(in crate::queue) fn new(put: &PutQueue) -> Self {
        match (put.kind(), &put.source) {
            (QueueKind::Topic, _) => Self::Topic(Box::new(Topic::new(put.settings.compact))),
            (QueueKind::Subscription | QueueKind::Binding, Some(source)) => {
                Self::Subscription(Box::new(Subscription::new(source.clone(), put.settings.latest_only)))
            }
            (QueueKind::Queue | QueueKind::Subscription | QueueKind::Binding, _) => Self::Queue,
        }
    }

    pub(in crate::queue) fn kind(&self) -> QueueKind {
        match self {
            Self::Queue => QueueKind::Queue,
            Self::Topic(_) => QueueKind::Topic,
            Self::Subscription(subscription) if subscription.source.target != 0 => QueueKind::Binding,
            Self::Subscription(_) => QueueKind::Subscription,
        }
    }

    /// Which messages are delivered in order.
    pub(in crate::queue) fn order(&self, settings: &QueueSettings) -> MessageOrder {
        match self {
            Self::Topic(_) => MessageOrder::Log,
            Self::Queue | Self::Subscription(_) if settings.strict => MessageOrder::Strict,
            Self::Queue | Self::Subscription(_) if settings.ignore_groups && !settings.latest_only => {
                MessageOrder::Unordered
            }
            Self::Queue | Self::Subscription(_) => MessageOrder::ByGroup,
        }
    }

    pub(in crate::queue) fn hash(&self) -> u64 {
        match self {
            Self::Queue => 0,
            Self::Topic(topic) => {
                let positions = digest::words(32, &[topic.trimmed_to, topic.kept_from, topic.retained.from]);
                positions
                    ^ topic.copies.hash_sum
                    ^ topic.gaps.hash()
                    ^ words_if_used(43, &[topic.priority_end])
                    ^ words_if_used(340, &[topic.timed_end])
                    ^ topic.log.as_ref().map_or(0, |log| log.hash())
            }
            Self::Subscription(subscription) => subscription.head_hash() ^ subscription.ttl.hash(),
        }
    }

    /// Fills in its part of the queue's row.
    pub(in crate::queue) fn fill_row(&self, row: &mut QueueRow) {
        match self {
            Self::Queue => {}
            Self::Topic(topic) => {
                row.trimmed_to = topic.trimmed_to;
                row.kept_from = topic.kept_from;
                row.gaps.clone_from(&topic.gaps.0);
                row.retained_from = topic.retained.from;
                row.priority_end = topic.priority_end;
                row.timed_end = topic.timed_end;
                row.record_log = topic.log.as_ref().map(|log| log.row);
            }
            Self::Subscription(subscription) => {
                let mark =
                    |(name, sequence): (&String, &u64)| MarkRow { name: name.clone(), sequence: *sequence };
                row.source = Some(subscription.source.clone());
                row.has_match_rows = subscription.matches.is_some();
                row.needs_pull = subscription.needs_pull;
                subscription.ttl.fill_row(row);
                row.replay_at = subscription.replaying.map_or(0, |replaying| replaying.at);
                row.replay_end = subscription.replaying.map_or(0, |replaying| replaying.end);
                row.replay_narrows = subscription.replaying.is_some_and(|replaying| replaying.narrows);
                row.marks = subscription.marks.iter().map(mark).collect();
            }
        }
    }

    /// Loads its part of the queue's row.
    pub(in crate::queue) fn load(&mut self, row: &QueueRow) -> Result<(), LoadError> {
        match self {
            Self::Queue => Ok(()),
            Self::Topic(topic) => topic.load(row),
            Self::Subscription(subscription) => subscription.load(row),
        }
    }

    fn matches_mut(&mut self) -> Option<&mut Matches> {
        if let Self::Subscription(subscription) = self { subscription.matches.as_mut() } else { None }
    }

    /// Loads the matches of a chunk; the subscription's cursor is at `next_sequence`.
    pub(in crate::queue) fn load_matches(
        &mut self,
        chunk: u64,
        row: MatchRow,
        next_sequence: u64,
    ) -> Result<(), LoadError> {
        let matches = self.matches_mut().ok_or("matches of a queue without a filter")?;
        ensure(row.bits != 0 && chunk < COUNTER_END / CHUNK, "an empty match row")?;
        let first = first_in_chunk(chunk) + u64::from(row.bits.trailing_zeros());
        ensure(first >= next_sequence, "a match below the cursor")?;
        ensure(row.failed & !row.bits == 0, "a failed match that does not wait")?;
        matches.load(chunk, row);
        Ok(())
    }

    /// Writes the rows of matches, of copies, or of producers of records, that changed.
    pub(in crate::queue) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        if let Self::Topic(topic) = self {
            topic.copies.take_rows(rows);
        }
        if let Some(matches) = self.matches_mut() {
            matches.take_rows(rows);
        } else if let Self::Topic(topic) = self
            && let Some(log) = &mut topic.log
        {
            log.take_rows(rows);
        }
    }

    /// How many of these rows changed.
    pub(in crate::queue) fn dirty_rows(&self) -> usize {
        match self {
            Self::Queue => 0,
            Self::Topic(topic) => {
                topic.log.as_ref().map_or(0, |log| log.dirty_rows()) + topic.copies.dirty_rows()
            }
            Self::Subscription(subscription) => subscription.matches.as_ref().map_or(0, Matches::dirty_rows),
        }
    }
}

impl Topic {
    fn load(&mut self, row: &QueueRow) -> Result<(), LoadError> {
        ensure(
            row.trimmed_to >= 1 && row.trimmed_to <= row.next_sequence,
            "a topic is trimmed beyond its end",
        )?;
        let or = |place, otherwise| if place == 0 { otherwise } else { place };
        let kept = or(row.kept_from, row.trimmed_to);
        let retained = or(row.retained_from, row.next_sequence);
        ensure(
            row.trimmed_to <= kept && kept <= retained && retained <= row.next_sequence,
            "a topic retains more than it has",
        )?;
        let is_published = row.priority_end <= row.next_sequence || row.priority_end == u64::MAX;
        ensure(is_published, "a message that was never published has a priority")?;
        ensure(row.timed_end <= row.next_sequence, "a message that was never published has a timer")?;
        let compacted_from = row.record_log.map_or(0, |log| log.compacted_from);
        let compacted_from_max = if self.compact.is_some() { retained } else { 0 };
        ensure(compacted_from <= compacted_from_max, "compaction begins where it cannot")?;
        self.trimmed_to = row.trimmed_to;
        self.kept_from = kept;
        self.gaps = Gaps::of_rows(&row.gaps, row.next_sequence)?;
        self.priority_end = row.priority_end;
        self.timed_end = row.timed_end;
        self.retained = RetainedTail::starting_at(retained);
        let log = row.record_log.map(|log| RecordLog::of_row(log, row.next_sequence));
        self.log = log.transpose()?.map(Box::new);
        Ok(())
    }
}

impl Subscription {
    fn load(&mut self, row: &QueueRow) -> Result<(), LoadError> {
        ensure(
            row.has_match_rows || !row.settings.latest_only,
            "a latest-only subscription without matches",
        )?;
        ensure(row.marks.len() <= MARKS_MAX, "too many marks")?;
        if row.replay_at != 0 {
            let at = row.replay_at;
            let end = row.replay_end;
            ensure(row.has_match_rows && at < end && row.next_sequence <= at, "an empty replay")?;
            self.replaying = Some(ReplayRange { at, end, narrows: row.replay_narrows });
        }
        // A subscription that had a filter before keeps its bits.
        self.matches = row.has_match_rows.then(Matches::default);
        self.needs_pull = row.needs_pull;
        self.ttl = BacklogTtl::of_row(row)?;
        self.marks = row.marks.iter().map(|mark| (mark.name.clone(), mark.sequence)).collect();
        Ok(())
    }
}
