//! Distributes an application's credit over the parts of a partitioned queue.
//!
//! Parts that may have messages take turns. Each turn is a pull: some of the credit together with a drain, so
//! that the part immediately returns the credit that it cannot use. Empty parts are probed until they have
//! messages.
//!
//! Invariant: the parts together never have more credit than the application has given.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::{OptionFuture, select_all};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::StreamEvent;
use super::credit_queue::QueueStream;
use super::shared_window::PULL_WAIT;
use crate::error::Error;
use crate::parts::Pace;

/// Maximum timeout of a pull. A part whose pull timed out gets twice the time for its next one.
const PULL_WAIT_MAX: Duration = Duration::from_secs(8);
/// Timeout of a pull that fetches rewound deliveries again. It covers a move or an election.
const REWIND_WAIT: Duration = Duration::from_secs(4);

/// The implementation of [`EncodedStream`](super::EncodedStream) for a partitioned queue. The methods are
/// documented there.
pub(super) struct PartStreams {
    parts: Vec<PartStream>,
    /// The indexes of the parts that are waiting for credit, in FIFO order.
    waiting_for_credit: VecDeque<usize>,
    /// The tasks that wait for an empty part to get messages, at most one for each part.
    probes: JoinSet<(usize, Pace)>,
    /// The remaining credit: how many more messages the application may be given.
    credit: u32,
    is_draining: bool,
    /// The index of the part whose stream broke last.
    interrupted: Option<usize>,
}

struct PartStream {
    stream: QueueStream,
    pace: Pace,
    pull: Option<Pull>,
    pull_wait: Duration,
    is_probed: bool,
}

/// An outstanding pull: credit that was lent to a part, whose drain has not completed yet.
#[derive(Clone, Copy)]
struct Pull {
    asked: u32,
    got: u32,
    overdue_at: Instant,
}

enum Event {
    Stream(usize, StreamEvent),
    Offer(usize, Pace),
    Overdue,
}

impl PartStreams {
    pub(super) fn new(streams: Vec<QueueStream>, first_number: u32) -> Self {
        let mut waiting_for_credit: VecDeque<usize> = (0..streams.len()).collect();
        waiting_for_credit.rotate_left(first_number as usize - 1);
        let part = |stream| PartStream {
            stream,
            pace: Pace::default(),
            pull: None,
            pull_wait: PULL_WAIT,
            is_probed: false,
        };
        Self {
            parts: streams.into_iter().map(part).collect(),
            waiting_for_credit,
            probes: JoinSet::new(),
            credit: 0,
            is_draining: false,
            interrupted: None,
        }
    }

    pub(super) fn set_credit(&mut self, messages: u32) {
        self.credit = messages;
        self.is_draining = false;
        for index in 0..self.parts.len() {
            if self.parts[index].pull.is_some() && self.lent() > messages {
                self.parts[index].take_credit_back();
                self.waiting_for_credit.push_front(index);
            }
        }
    }

    /// Starts a drain. It pulls from every part, because a probe's result may be stale.
    pub(super) fn drain(&mut self) {
        self.is_draining = true;
        for index in 0..self.parts.len() {
            match self.parts[index].pull {
                Some(_) => self.parts[index].stream.drain(),
                None => self.queue_for_credit(index),
            }
        }
    }

    pub(super) async fn next(&mut self) -> Result<StreamEvent, Error> {
        loop {
            self.lend_credit();
            if self.is_draining && self.parts.iter().all(|part| part.pull.is_none()) {
                self.set_credit(0);
                return Ok(StreamEvent::Drained);
            }
            match self.next_event().await? {
                Event::Stream(index, StreamEvent::Deliveries(mut messages)) => {
                    let count = messages.len() as u32;
                    if self.credit != u32::MAX {
                        self.credit -= count;
                    }
                    if let Some(pull) = &mut self.parts[index].pull {
                        pull.got += count;
                    }
                    // Report the uid of the partitioned queue. A part's uid is that uid plus the part's
                    // number.
                    for message in &mut messages {
                        message.queue_uid = message.queue_uid.saturating_sub(index as u64 + 1);
                    }
                    return Ok(StreamEvent::Deliveries(messages));
                }
                Event::Stream(index, StreamEvent::Drained) => self.end_pull(index),
                Event::Stream(index, StreamEvent::Interrupted) => {
                    self.interrupted = Some(index);
                    return Ok(StreamEvent::Interrupted);
                }
                Event::Stream(_, event) => return Ok(event),
                Event::Offer(index, pace) => {
                    self.parts[index].pace = pace;
                    self.parts[index].is_probed = false;
                    self.queue_for_credit(index);
                }
                Event::Overdue => self.skip_slow_parts(),
            }
        }
    }

    pub(super) fn stop(&mut self) {
        self.set_credit(0);
        for index in 0..self.parts.len() {
            self.parts[index].take_credit_back();
            self.parts[index].stream.stop();
            self.queue_for_credit(index);
        }
    }

    pub(super) fn streams(&mut self) -> impl Iterator<Item = &mut QueueStream> {
        self.parts.iter_mut().map(|part| &mut part.stream)
    }

    pub(super) fn stream_of(&mut self, token: u64) -> &mut QueueStream {
        let index = self.index_of(token);
        &mut self.parts[index].stream
    }

    pub(super) fn is_from_interrupted(&self, token: u64) -> bool {
        self.interrupted == Some(self.index_of(token))
    }

    /// Rewinds a part over `count` deliveries, and lends it their credit. Its next stream resends them at
    /// once, and it would release those for which it has no credit.
    pub(super) fn rewind(&mut self, first_token: u64, last_token: u64, count: u32) -> bool {
        let index = self.index_of(first_token);
        let part = &mut self.parts[index];
        if !part.stream.rewind(first_token, last_token) {
            return false;
        }
        let asked = part.pull.map_or(0, |pull| pull.asked - pull.got).saturating_add(count);
        part.start_pull(asked, REWIND_WAIT);
        self.waiting_for_credit.retain(|waiting| *waiting != index);
        self.credit = self.credit.saturating_add(count);
        true
    }

    pub(super) fn is_attached(&self) -> bool {
        self.parts.iter().all(|part| part.stream.core.is_attached())
    }

    pub(super) fn is_settled(&self) -> bool {
        self.parts.iter().all(|part| part.stream.is_settled())
    }

    /// Waits for an event of any part, the result of a probe, or the timeout of a pull. Cancel safe.
    async fn next_event(&mut self) -> Result<Event, Error> {
        let overdue_at = self.parts.iter().filter_map(|part| Some(part.pull?.overdue_at)).min();
        let events: Vec<_> = self.parts.iter_mut().map(|part| Box::pin(part.stream.next())).collect();
        Ok(tokio::select! {
            biased;
            Some(offer) = self.probes.join_next(), if !self.is_draining => {
                let (index, pace) = offer.map_err(|_| Error::Closed)?;
                Event::Offer(index, pace)
            }
            (event, index, _) = select_all(events) => Event::Stream(index, event?),
            Some(()) = OptionFuture::from(overdue_at.map(sleep_until)) => Event::Overdue,
        })
    }

    fn index_of(&self, token: u64) -> usize {
        phalanx_proto::parts::of_token(token, self.parts.len() as u32) as usize - 1
    }

    /// The credit that outstanding pulls have not used yet.
    fn lent(&self) -> u32 {
        self.parts.iter().filter_map(|part| part.pull).map(|pull| pull.asked - pull.got).sum()
    }

    fn lend_credit(&mut self) {
        let mut free = self.credit - self.lent();
        while free > 0
            && let Some(index) = self.waiting_for_credit.pop_front()
        {
            let part = &mut self.parts[index];
            let asked = free.min(part.pace.wanted);
            part.start_pull(asked, part.pull_wait);
            free -= asked;
        }
    }

    fn end_pull(&mut self, index: usize) {
        let part = &mut self.parts[index];
        part.pull_wait = PULL_WAIT;
        match part.pull.take() {
            Some(pull) if part.pace.record_pull(pull.asked, pull.got) => self.queue_for_credit(index),
            _ => self.probe(index),
        }
    }

    fn skip_slow_parts(&mut self) {
        for index in 0..self.parts.len() {
            let part = &mut self.parts[index];
            if let Some(pull) = part.pull.as_mut().filter(|_| part.stream.core.lacks_memory()) {
                // The part is waiting for memory, not slow. Another part would wait for the same memory.
                pull.overdue_at = Instant::now() + part.pull_wait;
            } else if part.pull.is_some_and(|pull| pull.overdue_at <= Instant::now()) {
                part.take_credit_back();
                part.pull_wait = PULL_WAIT_MAX.min(2 * part.pull_wait);
                // A completed drain means that no part has messages, so this part must be pulled again.
                if self.is_draining { self.queue_for_credit(index) } else { self.probe(index) }
            }
        }
    }

    fn queue_for_credit(&mut self, index: usize) {
        if self.parts[index].pull.is_none() && !self.waiting_for_credit.contains(&index) {
            self.waiting_for_credit.push_back(index);
        }
    }

    fn probe(&mut self, index: usize) {
        let part = &mut self.parts[index];
        if !std::mem::replace(&mut part.is_probed, true) {
            let offer = part.stream.wait_for_messages(part.pace);
            self.probes.spawn(async move { (index, offer.await) });
        }
    }
}

impl PartStream {
    fn start_pull(&mut self, asked: u32, wait: Duration) {
        self.stream.set_credit(asked);
        self.stream.drain();
        self.pull = Some(Pull { asked, got: 0, overdue_at: Instant::now() + wait });
    }

    fn take_credit_back(&mut self) {
        self.pull = None;
        self.stream.set_credit(0);
    }
}
