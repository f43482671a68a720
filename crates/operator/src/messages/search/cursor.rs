//! The position of a search in one queue, subscription or topic.

use std::time::SystemTime;

use phalanx_client::{Error, Message, ParkedReason, Peek, PeekState, Peeked};
use phalanx_objects::Stored;
use tokio::time::{Instant, timeout_at};

use super::text::{self, TextMatch};
use super::{HITS_MAX, OUT_OF_TIME, RunningSearch, SearchGap, SearchHit, SearchReport};
use crate::messages::view::Location;
use crate::messages::{InspectedQueue, InspectedTopic};

pub(super) struct SearchCursor {
    namespace: String,
    stored: Stored,
    shown_name: String,
    /// The first position that was not compared.
    from: u64,
    opened: Option<OpenedStore>,
    /// Whether the report says already that something could not be compared in full.
    has_partial_gap: bool,
}

enum OpenedStore {
    Queue(Box<InspectedQueue>),
    Topic(Box<InspectedTopic>),
}

/// The result of one turn.
pub(super) struct SearchedPage {
    /// Number of messages that this turn was allowed to compare.
    pub(super) share: u64,
    pub(super) report: SearchReport,
    /// The cursor for the next turn; `None` if it has reached the end, or failed.
    pub(super) rest: Option<SearchCursor>,
}

/// A message of a queue, or an entry of a log.
struct ComparedMessage<'a> {
    location: &'a Location,
    message: &'a Message,
    sequence: u64,
    position: u64,
    time: SystemTime,
    state: &'static str,
}

impl SearchCursor {
    pub(super) fn new(namespace: &str, stored: Stored, shown_name: String) -> Self {
        Self {
            namespace: namespace.to_owned(),
            stored,
            shown_name,
            from: 0,
            opened: None,
            has_partial_gap: false,
        }
    }

    pub(super) fn gap(&self, reason: &str) -> SearchGap {
        SearchGap {
            namespace: self.namespace.clone(),
            stored: Some(self.stored.clone()),
            shown_name: self.shown_name.clone(),
            from: self.from,
            reason: reason.to_owned(),
        }
    }

    /// Compares at most `share` further messages.
    pub(super) async fn advance(mut self, running: &RunningSearch<'_>, share: u64) -> SearchedPage {
        let mut page = SearchedPage { share, report: SearchReport::default(), rest: None };
        let outcome = timeout_at(running.deadline, self.read(running, &mut page)).await;
        match outcome {
            Ok(Ok(true)) => page.rest = Some(self),
            // What was deleted since it was listed has no messages.
            Ok(Ok(false) | Err(Error::QueueNotFound { .. })) => {}
            Ok(Err(error)) => page.report.gaps.push(self.gap(&error.to_string())),
            Err(_) => page.report.gaps.push(self.gap(OUT_OF_TIME)),
        }
        page
    }

    /// Returns whether more messages follow.
    async fn read(&mut self, running: &RunningSearch<'_>, page: &mut SearchedPage) -> Result<bool, Error> {
        let opened = match self.opened.take() {
            Some(opened) => opened,
            None => Box::pin(self.open(running)).await?,
        };
        let has_more = match &opened {
            OpenedStore::Queue(queue) => Box::pin(self.read_queue(queue, running, page)).await?,
            OpenedStore::Topic(topic) => Box::pin(self.read_topic(topic, running, page)).await?,
        };
        self.opened = Some(opened);
        Ok(has_more)
    }

    async fn open(&self, running: &RunningSearch<'_>) -> Result<OpenedStore, Error> {
        let viewer = running.viewer.in_namespace(&self.namespace);
        let Stored::Topic(name) = &self.stored else {
            let queue = running.reader.queue(&viewer, self.stored.name()).await?;
            return Ok(OpenedStore::Queue(Box::new(queue)));
        };
        let mut topic = running.reader.topic(&viewer, name).await?;
        if let Some(offset) = text::record_offset(&running.search.text, name) {
            topic.positions.start = topic.positions.start.max(offset);
            topic.positions.end = topic.positions.end.min(offset.saturating_add(1));
        }
        Ok(OpenedStore::Topic(Box::new(topic)))
    }

    async fn read_queue(
        &mut self,
        queue: &InspectedQueue,
        running: &RunningSearch<'_>,
        page: &mut SearchedPage,
    ) -> Result<bool, Error> {
        let peek = Peek { from_sequence: self.from, max_messages: page.share as u32, ..Peek::default() };
        let read = queue.peek(peek).await?;
        for peeked in &read.messages {
            if page.is_over(running) {
                return Ok(true);
            }
            let compared = ComparedMessage {
                location: &queue.location,
                message: &peeked.message,
                sequence: peeked.sequence,
                position: peeked.sequence,
                time: peeked.enqueued,
                state: state_name(peeked),
            };
            self.compare(&compared, &running.search.text, &mut page.report);
            // Yield now and then, because a console shares its threads with a node.
            tokio::task::consume_budget().await;
        }
        self.from = read.next_sequence.unwrap_or(self.from);
        Ok(read.next_sequence.is_some())
    }

    async fn read_topic(
        &mut self,
        topic: &InspectedTopic,
        running: &RunningSearch<'_>,
        page: &mut SearchedPage,
    ) -> Result<bool, Error> {
        let unread = self.from.max(topic.positions.start)..topic.positions.end;
        if unread.is_empty() {
            return Ok(false);
        }
        let (entries, next) = topic.read(unread.start, page.share as usize).await?;
        for entry in entries {
            if !unread.contains(&entry.position) {
                continue;
            }
            if page.is_over(running) {
                return Ok(true);
            }
            let compared = ComparedMessage {
                location: &topic.location,
                message: &entry.message,
                sequence: entry.sequence,
                position: entry.position,
                time: entry.time,
                state: "in the log",
            };
            self.compare(&compared, &running.search.text, &mut page.report);
            tokio::task::consume_budget().await;
        }
        self.from = next;
        Ok(next > unread.start && next < unread.end)
    }

    fn compare(&mut self, compared: &ComparedMessage<'_>, wanted: &str, report: &mut SearchReport) {
        let inspected = compared.location.locate(compared.message, compared.sequence, compared.time);
        match text::find(wanted, compared.location, &inspected) {
            TextMatch::Found { field, excerpt } => report.hits.push(SearchHit {
                namespace: self.namespace.clone(),
                stored: self.stored.clone(),
                shown_name: self.shown_name.clone(),
                position: compared.position,
                state: compared.state,
                time: compared.time,
                field,
                excerpt,
            }),
            TextMatch::Unsure(reason) if !self.has_partial_gap => {
                self.has_partial_gap = true;
                report.gaps.push(self.gap(reason));
            }
            TextMatch::Unsure(_) | TextMatch::Absent => {}
        }
        report.looked_at += 1;
        self.from = compared.position + 1;
    }
}

impl SearchedPage {
    fn is_over(&self, running: &RunningSearch<'_>) -> bool {
        self.report.looked_at >= self.share
            || self.report.hits.len() >= HITS_MAX
            || Instant::now() >= running.deadline
    }
}

fn state_name(peeked: &Peeked) -> &'static str {
    match peeked.state {
        PeekState::Ready => "waiting",
        PeekState::Delayed { .. } => "delayed",
        PeekState::Leased { .. } => "in flight",
        PeekState::Leaving => "leaving",
        PeekState::Parked if peeked.parked == Some(ParkedReason::Deferred) => "deferred",
        PeekState::Parked => "parked",
        PeekState::Other => "unknown",
    }
}
