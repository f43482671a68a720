//! A topic: a log of messages from which its subscriptions pull.
//!
//! A message is stored once, in the topic. A subscription without a filter is a *cursor*: every message from
//! there on waits for it. A subscription with a filter has a bit for each message that it matched. Either
//! kind *pulls* a message when a consumer could get it, and from then on treats it as its own. Only the
//! payload stays in the topic. A message is removed when neither a subscription nor retention needs it.
//!
//! Invariants:
//!
//! - For each live message, `hold_counts` counts the subscriptions that have pulled it or matched it by
//!   filter.
//! - No cursor is below `kept_from`. Nor is a pin, unless the topic is compacted or the replay narrows.
//! - A live message below `trimmed_to` is held.
//! - `trimmed_to` is at most `kept_from`, which is at most `retained.from`.

mod append;
pub mod attributes;
mod backlog;
mod backlog_ttl;
pub mod binding;
mod books;
pub mod compact;
pub mod copies;
mod failed_filters;
mod gaps;
mod hold_counts;
mod key_retention;
mod late_compaction;
pub mod latest_only;
pub mod log_view;
mod matches;
mod pull_ahead;
mod record_log;
mod record_producers;
mod rejoin;
pub mod retain;
pub mod role;
mod scheduled;
pub mod seek;
pub mod subscription;
mod transactions;
mod unrouted;
mod withheld;

use std::collections::{BTreeMap, BTreeSet};

use phalanx_filter::{Filter, Index, Pattern};

use super::Queue;
use super::collections::seq_map::{bit_of, bits, chunk_of, first_in_chunk};
use super::store::messages::Messages;
use crate::command::{Send, Source};
use crate::ids::{QueueUid, Sequence};
use crate::limits::{FANOUT_MAX, SUBSCRIPTIONS_MAX, TRIM_PER_ENTRY_MAX};
use crate::reply::Rejection;
use crate::wall_clock::ApplyTime;
use attributes::Attributes;
use compact::LatestByKey;
use copies::{Copies, PlannedCopies};
use gaps::Gaps;
use hold_counts::HoldCounts;
use record_log::RecordLog;
use retain::RetainedTail;
use role::Role;

/// The state that only a topic has.
#[derive(Debug)]
pub(crate) struct Topic {
    /// Subscriptions that take every message, by the first message that they have not pulled.
    cursors: BTreeSet<(Sequence, QueueUid)>,
    /// Subscriptions with a pattern or a filter.
    index: Index<QueueUid>,
    /// All subscriptions; whether they take every message.
    subscriptions: BTreeMap<QueueUid, bool>,
    hold_counts: HoldCounts,
    copies: Copies,
    /// Subscriptions that do not know yet which past messages they match, by the first of these: everything
    /// from there on must stay.
    pins: BTreeSet<(Sequence, QueueUid)>,
    /// Messages below this sequence were checked by a trim: each is kept only as long as a subscription needs
    /// it.
    trimmed_to: Sequence,
    /// The sequence from which the log lacks no published message. It never decreases.
    kept_from: Sequence,
    gaps: Gaps,
    retained: RetainedTail,
    compact: Option<LatestByKey>,
    /// The state for offsets; `None` until the topic gets an `Append` or is trimmed.
    log: Option<Box<RecordLog>>,
    /// The sequence after the last message that had a priority; 0 = none. After a negative one, it is
    /// `Sequence::MAX`.
    priority_end: Sequence,
    /// The sequence after the last [timed](pull_ahead) message; 0 = none.
    timed_end: Sequence,
    /// Which subscriptions get the messages of the last publish.
    routes: Routes,
}

/// Which subscriptions get the messages of one publish.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// Messages that were appended.
    pub(crate) sequences: std::ops::Range<Sequence>,
    /// Subscriptions that take every message.
    pub(crate) unfiltered: Vec<QueueUid>,
    /// Matches by filter, in ascending order of sequences.
    pub(crate) matches: Vec<(Sequence, QueueUid)>,
    /// Those of `matches` in which the filter has failed instead. Sorted.
    pub(crate) failed: Vec<(Sequence, QueueUid)>,
    /// Messages and copies that nobody gets yet, because they enter when they are due. Sorted.
    pub(crate) scheduled: Vec<Sequence>,
    /// Messages that delete their key, in ascending order.
    pub(super) tombstones: Vec<Sequence>,
    /// The copies to append. Once they are appended, they are in `sequences` and `matches` instead.
    pub(super) copies: PlannedCopies,
}

impl Routes {
    /// How many deliveries the publish leads to.
    pub(crate) fn delivery_count(&self) -> u64 {
        let scheduled_count = self.scheduled.partition_point(|sequence| *sequence < self.sequences.end);
        let count = self.sequences.end - self.sequences.start - scheduled_count as u64;
        let match_count = self.matches.len() - self.failed.len();
        count * self.unfiltered.len() as u64 + (match_count + self.copies.messages.len()) as u64
    }

    /// Whether a message or copy of the publish enters only when it is due.
    pub(crate) fn is_scheduled(&self, sequence: Sequence) -> bool {
        self.scheduled.binary_search(&sequence).is_ok()
    }

    /// The subscriptions that get something, each once, in ascending order.
    pub(crate) fn subscriptions(&self) -> BTreeSet<QueueUid> {
        self.unfiltered.iter().copied().chain(self.matches.iter().map(|(_, uid)| *uid)).collect()
    }
}

/// Parses the pattern and the filter of a subscription; `None` for one that lets everything pass.
///
/// # Errors
/// What is wrong with them, and where.
pub(crate) fn parse_conditions(source: &Source) -> Result<(Option<Pattern>, Option<Filter>), String> {
    let pattern = match source.pattern.as_str() {
        "" | "#" => None,
        text => Some(Pattern::parse(text).map_err(|why| format!("pattern: {why}"))?),
    };
    let filter = match source.filter.as_str() {
        "" => None,
        text => Some(Filter::parse(text).map_err(|why| format!("filter: {why}"))?),
    };
    Ok((pattern, filter))
}

impl Topic {
    pub(super) fn new(compact: bool) -> Self {
        Self {
            cursors: BTreeSet::new(),
            index: Index::default(),
            subscriptions: BTreeMap::new(),
            hold_counts: HoldCounts::default(),
            copies: Copies::default(),
            pins: BTreeSet::new(),
            trimmed_to: 1,
            kept_from: 1,
            gaps: Gaps::default(),
            retained: RetainedTail::starting_at(1),
            compact: compact.then(LatestByKey::default),
            log: None,
            priority_end: 0,
            timed_end: 0,
            routes: Routes::default(),
        }
    }

    /// Takes the routing result of the last publish.
    pub(super) fn take_routes(&mut self) -> Routes {
        std::mem::take(&mut self.routes)
    }

    /// The subscriptions, in ascending order.
    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = QueueUid> + '_ {
        self.subscriptions.keys().copied()
    }

    fn add_subscription(
        &mut self,
        uid: QueueUid,
        source: &Source,
        cursor: Option<Sequence>,
    ) -> Result<(), Rejection> {
        if self.subscriptions.len() >= SUBSCRIPTIONS_MAX && !self.subscriptions.contains_key(&uid) {
            let text = format!("a topic has at most {SUBSCRIPTIONS_MAX} subscriptions");
            return Err(Rejection::Invalid(text));
        }
        let (pattern, filter) = parse_conditions(source).map_err(Rejection::Invalid)?;
        if filter.as_ref().is_some_and(Filter::makes_copies) {
            self.copies.subscriptions.insert(uid);
        } else {
            self.copies.subscriptions.remove(&uid);
        }
        if let Some(false) = self.subscriptions.insert(uid, cursor.is_some()) {
            self.index.remove(uid);
        }
        match cursor {
            Some(cursor) => {
                self.cursors.insert((cursor, uid));
            }
            None => self.index.insert(uid, pattern, filter),
        }
        Ok(())
    }

    /// Removes a subscription; `cursor` is its own, if it takes every message.
    pub(crate) fn remove_subscription(&mut self, uid: QueueUid, cursor: Option<Sequence>) {
        self.copies.subscriptions.remove(&uid);
        if self.subscriptions.remove(&uid).is_none() {
            return;
        }
        match cursor {
            Some(cursor) => {
                self.cursors.remove(&(cursor, uid));
            }
            None => self.index.remove(uid),
        }
    }

    pub(super) fn move_cursor(&mut self, uid: QueueUid, from: Sequence, to: Sequence) {
        if self.cursors.remove(&(from, uid)) {
            self.cursors.insert((to, uid));
        }
    }

    pub(super) fn pin(&mut self, uid: QueueUid, at: Sequence) {
        self.pins.insert((at, uid));
    }

    pub(super) fn unpin(&mut self, uid: QueueUid, at: Sequence) {
        self.pins.remove(&(at, uid));
    }

    /// Adds a subscription's reference to a message.
    pub(super) fn hold(&mut self, sequence: Sequence) {
        self.hold_counts.change(sequence, |count| count + 1);
    }

    pub(super) fn is_held(&self, sequence: Sequence) -> bool {
        self.hold_counts.is_held(sequence) || self.uncompacted_head().contains(&sequence)
    }

    /// Packs the counts of holds that have changed.
    pub(super) fn pack(&mut self) {
        self.hold_counts.pack();
    }

    fn withheld_from(&self) -> Option<Sequence> {
        Some(self.log.as_ref()?.row.withheld_from).filter(|sequence| *sequence != 0)
    }

    /// The sequence below which messages may be removed, unless a subscription holds them.
    fn trim_end(&self) -> Sequence {
        // Below `kept_from` the log has gaps already: a pin there keeps nothing.
        let pin = self.pins.first().map(|(at, _)| (*at).max(self.kept_from));
        let needed = [self.cursors.first().map(|(at, _)| *at), pin, self.withheld_from()];
        needed.into_iter().flatten().min().unwrap_or(self.retained.from).min(self.retained.from)
    }
}

impl Queue {
    /// Whether only its log is left, which takes no messages.
    pub(crate) fn is_deleted_topic(&self) -> bool {
        self.settings().topic_deleted || self.is_draining()
    }

    /// Adds a subscription, or changes its conditions; `cursor` if it takes every message.
    ///
    /// # Errors
    /// If there are too many, or the conditions cannot be parsed.
    pub(crate) fn add_subscription(
        &mut self,
        uid: QueueUid,
        source: &Source,
        cursor: Option<Sequence>,
    ) -> Result<(), Rejection> {
        let Some(topic) = self.topic_mut() else { return Ok(()) };
        topic.add_subscription(uid, source, cursor)
    }

    /// Which subscriptions get the messages of a send, if it is appended now; `duplicates` are left out.
    pub(super) fn route(
        &self,
        send: &Send,
        duplicates: &[(u32, Sequence)],
        now: ApplyTime,
    ) -> Result<Routes, Rejection> {
        let mut routes = Routes::default();
        let Some(topic) = self.topic() else { return Ok(routes) };
        if self.is_deleted_topic() {
            return Err(Rejection::QueueGone);
        }
        routes.unfiltered = topic.cursors.iter().map(|(_, uid)| *uid).collect();
        let mut duplicates = duplicates.iter().map(|(at, _)| *at).peekable();
        let mut sequence = self.messages.next_sequence();
        let mut matching = Vec::new();
        let mut failed = Vec::new();
        for (position, message) in (0_u32..).zip(&send.messages) {
            if duplicates.next_if_eq(&position).is_some() {
                continue;
            }
            matching.clear();
            if !topic.index.is_empty() || topic.compact.is_some() {
                let attributes = Attributes::of(&message.payload)?;
                let mut fields = attributes.fields(sequence, now.wall.wall_ms(now.ms));
                fields.ttl_ms = self.routed_ttl_ms(&attributes, now.level);
                topic.index.evaluate(&attributes.for_routing(&fields, now.level), &mut matching, &mut failed);
                for uid in matching.iter().filter(|uid| topic.copies_for(**uid)) {
                    if topic.plan_copies(
                        *uid,
                        message,
                        &attributes,
                        &fields,
                        now.level,
                        &mut routes.copies,
                    )? && let Err(place) = failed.binary_search(uid)
                    {
                        failed.insert(place, *uid);
                    }
                }
                if topic.compact.is_some() && attributes.has_empty_body() && !message.group.is_empty() {
                    routes.tombstones.push(sequence);
                }
            }
            if send.mandatory && matching.is_empty() && routes.unfiltered.is_empty() {
                let text = format!(
                    "message {position} of the batch matches no subscription of the topic, and it is mandatory"
                );
                return Err(Rejection::Unroutable(text));
            }
            if routes.matches.len() + matching.len() + failed.len() > FANOUT_MAX {
                let text =
                    format!("a publish that matches more than {FANOUT_MAX} times: send smaller batches");
                return Err(Rejection::Invalid(text));
            }
            // A scheduled message is matched now too, so that its sender gets an error if the current
            // subscriptions would reject it.
            if self.asks_to_enter_when_due(message, now) {
                matching.clear();
                failed.clear();
                routes.scheduled.push(sequence);
            }
            matching.retain(|uid| !topic.copies_for(*uid));
            routes.matches.extend(matching.iter().map(|uid| (sequence, *uid)));
            for uid in failed.iter().filter(|uid| matching.binary_search(*uid).is_err()) {
                routes.matches.push((sequence, *uid));
                routes.failed.push((sequence, *uid));
            }
            sequence += 1;
        }
        routes.sequences = self.messages.next_sequence()..sequence;
        self.schedule_copies(&mut routes, now);
        Ok(routes)
    }

    /// Counts published messages and who holds them. They were appended before; `ranked_end` is the sequence
    /// after the last one with a priority.
    pub(super) fn record_publish(&mut self, mut routes: Routes, ranked_end: Sequence) {
        let Role::Topic(topic) = &mut self.role else { return };
        topic.copies.record(&mut routes);
        topic.priority_end = topic.priority_end.max(ranked_end);
        for sequence in routes.sequences.clone() {
            let bytes = self.messages.bytes_of(sequence);
            topic.hold_counts.push(sequence, bytes);
            topic.retained.count += 1;
            topic.retained.bytes += u64::from(bytes);
        }
        for (sequence, _) in &routes.matches {
            topic.hold(*sequence);
        }
        routes.scheduled.iter().for_each(|sequence| topic.hold(*sequence));
        let sequences = routes.sequences.clone();
        topic.routes = routes;
        self.note_unrouted();
        if self.settings().keep_scheduled {
            self.keep_scheduled(sequences.clone());
        }
        self.count_single_records(sequences.clone());
        if self.is_withholding() {
            sequences.for_each(|sequence| self.count_hidden(sequence, 1));
        } else {
            sequences.for_each(|sequence| self.update_latest(sequence));
        }
    }

    /// After a load: starts counting the holds of all messages.
    pub(super) fn load_hold_counts(&mut self) {
        let Role::Topic(topic) = &mut self.role else { return };
        for (chunk, live, bytes) in self.messages.chunk_sizes_from(0) {
            topic.hold_counts.push_chunk(chunk, live, bytes);
        }
        self.messages.delayed().sequences().for_each(|sequence| topic.hold(sequence));
    }

    /// Whether a message from `sequence` on has a priority.
    pub(super) fn has_priority_from(&self, sequence: Sequence) -> bool {
        self.topic().is_some_and(|topic| topic.priority_end > sequence)
    }

    /// The sequence from which the topic's log has no gaps.
    pub(crate) fn kept_from(&self) -> Sequence {
        self.topic().map_or(self.messages.next_sequence(), |topic| topic.kept_from)
    }

    /// Payload bytes of all messages from `from` on, none of which may be missing.
    pub(super) fn bytes_from(&self, from: Sequence) -> u64 {
        let Some(topic) = self.topic() else { return 0 };
        let own = self.messages.iter_from(from).take_while(|(at, _)| chunk_of(*at) == chunk_of(from));
        topic.hold_counts.bytes_behind_chunk_of(from)
            + own.map(|(_, slot)| u64::from(slot.payload_bytes)).sum::<u64>()
    }

    /// Drops a subscription's reference to a message.
    pub(crate) fn release(&mut self, sequence: Sequence) {
        let Some(topic) = self.topic_mut() else { return };
        let left = topic.hold_counts.change(sequence, |count| count.saturating_sub(1));
        if left == Some(0) && sequence < topic.trimmed_to && !topic.uncompacted_head().contains(&sequence) {
            self.discard(sequence);
        }
    }

    /// Drops a subscription's references to several messages of a chunk. Later entries find out which can be
    /// removed.
    pub(super) fn release_many(&mut self, chunk: u64, mask: u64) {
        let Some(topic) = self.topic_mut() else { return };
        topic.trimmed_to = topic.trimmed_to.min(first_in_chunk(chunk).max(1));
        for position in bits(mask) {
            topic.hold_counts.change(first_in_chunk(chunk) + position, |count| count.saturating_sub(1));
        }
    }

    fn discard(&mut self, sequence: Sequence) {
        self.count_leaving_records(sequence);
        if self.is_void(sequence) {
            self.count_hidden(sequence, -1);
            let transaction = self.messages.span_of(sequence).transaction;
            if let Some(log) = self.record_log_mut() {
                log.transactions.remove_message(transaction);
            }
        }
        let group = self.messages.discard(sequence);
        if let Some(topic) = self.topic_mut() {
            topic.hold_counts.remove(sequence);
            topic.copies.remove(sequence);
        }
        self.release_lone_tombstone(group);
    }

    /// Whether `trim` has messages to check.
    pub(super) fn is_untrimmed(&self) -> bool {
        self.topic().is_some_and(|topic| topic.trimmed_to < topic.trim_end())
    }

    /// Removes messages that nobody needs. Looks at no more than [`TRIM_PER_ENTRY_MAX`] messages and `more`.
    pub(crate) fn trim(&mut self, more: usize) {
        let Some(topic) = self.topic() else { return };
        let end = topic.trim_end();
        if topic.trimmed_to >= end {
            return;
        }
        let mut trim = end;
        let mut discard = Vec::new();
        for (seen, (sequence, _)) in self.messages.iter_from(topic.trimmed_to).enumerate() {
            if sequence >= end {
                break;
            }
            if seen >= TRIM_PER_ENTRY_MAX + more {
                trim = sequence;
                break;
            }
            if !topic.is_held(sequence) {
                discard.push(sequence);
            }
        }
        // This comes first: a message that is removed may release others, which go at once only if they are
        // below `trimmed_to`.
        if let Some(topic) = self.topic_mut() {
            topic.trimmed_to = trim;
            topic.kept_from = topic.kept_from.max(trim);
        }
        for sequence in discard {
            self.discard(sequence);
        }
    }

    /// See [`crate::invariants::check`]: `holds` is what the subscriptions say.
    pub(crate) fn check_topic(
        &self,
        holds: &BTreeMap<Sequence, u32>,
        members: &BTreeMap<QueueUid, bool>,
    ) -> Result<(), String> {
        let Some(topic) = self.topic() else { return Ok(()) };
        topic.hold_counts.check()?;
        let mut holds = holds.clone();
        self.check_latest(&mut holds)?;
        self.messages.delayed().sequences().for_each(|sequence| *holds.entry(sequence).or_default() += 1);
        let counted: BTreeMap<Sequence, u32> =
            topic.hold_counts.iter().filter(|(_, count)| *count > 0).collect();
        if counted != holds {
            return Err(format!("holds are {holds:?}, counted {counted:?}"));
        }
        if &topic.subscriptions != members {
            return Err("the topic does not know its subscriptions".into());
        }
        let live = |messages: &Messages| messages.iter().map(|(at, _)| at).collect::<Vec<_>>();
        if topic.hold_counts.iter().map(|(at, _)| at).collect::<Vec<_>>() != live(&self.messages) {
            return Err("holds of messages that are not there".into());
        }
        if topic.trimmed_to > topic.kept_from || topic.kept_from > topic.trim_end() {
            return Err("a cursor is below what was trimmed".into());
        }
        self.check_retained(topic)?;
        self.check_head(topic)?;
        self.check_copies()?;
        self.check_transaction_sizes()?;
        match live(&self.messages).into_iter().find(|at| *at < topic.trimmed_to && !topic.is_held(*at)) {
            Some(at) => Err(format!("message {at} is kept for nobody")),
            None => Ok(()),
        }
    }
}

/// The sequences as bits, by chunk.
pub(super) fn chunk_masks(sequences: impl Iterator<Item = Sequence>) -> BTreeMap<u64, u64> {
    let mut chunks = BTreeMap::new();
    for sequence in sequences {
        *chunks.entry(chunk_of(sequence)).or_insert(0) |= bit_of(sequence);
    }
    chunks
}
