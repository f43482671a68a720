//! Publishes whose outcome the client has not heard yet.
//!
//! Invariants: a message is acked only when all its queues have stored it. Outcomes are sent in the order of
//! the publishes, so an ack with `multiple` never covers a message that is nacked later.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::time::Instant;

use super::{TICK, precondition_failed};
use crate::codec::method::{BasicAck, BasicNack, BasicReturn};
use crate::connection::{BlockedGuard, Connection};
use crate::error::{ReplyCode, ReplyError};
use crate::events::Event;
use crate::limits::BLOCKED_AFTER;
use crate::message::AmqpMessage;
use crate::publish::{Outcome, Publication};

const NO_ROUTE: u16 = 312;

pub(super) struct Confirms {
    connection: Arc<Connection>,
    channel: u16,
    pending: VecDeque<PendingPublish>,
    /// `None` before `confirm.select`.
    last_sequence: Option<u64>,
    /// Whether a full queue fails the channel, because a commit has no other way to say so.
    pub(super) is_transactional: bool,
    /// When the oldest publish became the oldest.
    waiting_since: Instant,
    blocked: Option<BlockedGuard>,
}

struct PendingPublish {
    publication: Arc<Publication>,
    sequence: Option<u64>,
    is_mandatory: bool,
}

impl Confirms {
    pub(super) fn new(connection: Arc<Connection>, channel: u16) -> Self {
        Self {
            connection,
            channel,
            pending: VecDeque::new(),
            last_sequence: None,
            is_transactional: false,
            waiting_since: Instant::now(),
            blocked: None,
        }
    }

    pub(super) fn select(&mut self) {
        self.last_sequence.get_or_insert(0);
    }

    pub(super) fn is_selected(&self) -> bool {
        self.last_sequence.is_some()
    }

    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn push(&mut self, publication: Arc<Publication>, is_mandatory: bool) {
        if self.pending.is_empty() {
            self.waiting_since = Instant::now();
        }
        self.last_sequence = self.last_sequence.map(|last| last + 1);
        self.pending.push_back(PendingPublish { publication, sequence: self.last_sequence, is_mandatory });
    }

    /// Sends the outcomes that are known, with one frame for each run of acks.
    pub(super) fn poll_outcomes(&mut self, cx: &Context<'_>) -> Result<(), ReplyError> {
        let count_before = self.pending.len();
        let mut ack: Option<BasicAck> = None;
        while let Some(Poll::Ready(outcome)) =
            self.pending.front().map(|oldest| oldest.publication.poll_outcome(cx))
            && let Some(publish) = self.pending.pop_front()
        {
            self.blocked = None;
            let metrics = &self.connection.gateway.metrics;
            match outcome {
                Outcome::Stored => metrics.stored.inc(),
                Outcome::Unroutable => {
                    metrics.unroutable.inc();
                    if publish.is_mandatory {
                        self.connection.count(Event::UnroutableReturned, 1);
                        // A return has no sequence. Clients match it with the next ack.
                        self.send_ack(ack.take());
                        self.send_return(&publish);
                        continue;
                    }
                    self.connection.count(Event::UnroutableDropped, 1);
                }
                Outcome::Full | Outcome::Failed(_) => {
                    metrics.refused.inc();
                    self.send_ack(ack.take());
                    self.refuse(publish.sequence, outcome)?;
                    continue;
                }
            }
            self.connection.count(Event::Confirmed, publish.sequence.is_some().into());
            ack = publish.sequence.map(|delivery_tag| BasicAck { delivery_tag, multiple: ack.is_some() });
        }
        self.send_ack(ack);
        if self.pending.len() < count_before {
            self.waiting_since = Instant::now();
        }
        Ok(())
    }

    /// Waits until all outcomes are sent. Fails if nobody is left to hear them; the messages are then still
    /// sent to their queues.
    pub(super) async fn flush(&mut self) -> Result<(), ReplyError> {
        while !self.pending.is_empty() {
            let flushed = poll_fn(|cx| match self.poll_outcomes(cx) {
                Ok(()) if !self.pending.is_empty() => Poll::Pending,
                result => Poll::Ready(result),
            });
            if let Ok(result) = tokio::time::timeout(TICK, flushed).await {
                return result;
            }
            self.tick();
            if self.blocked.is_some() && self.connection.output.is_closed() {
                return Err(ReplyError::new(ReplyCode::ConnectionForced, "the connection has ended"));
            }
        }
        Ok(())
    }

    /// Reports the connection as blocked if a publish waits for long. Returns whether one waits.
    pub(super) fn tick(&mut self) -> bool {
        if self.pending.is_empty() {
            self.pending.shrink_to_fit();
        } else if self.waiting_since.elapsed() >= BLOCKED_AFTER {
            self.blocked.get_or_insert_with(|| self.connection.block());
        }
        !self.pending.is_empty()
    }

    fn refuse(&mut self, sequence: Option<u64>, outcome: Outcome) -> Result<(), ReplyError> {
        match (outcome, sequence) {
            // The publisher has made a mistake, or has no other way to hear of the failure.
            (Outcome::Failed(error), _) if !error.code.closes_connection() || sequence.is_none() => {
                // A later ack with `multiple` would cover this message.
                self.pending.clear();
                return Err(error);
            }
            (_, Some(delivery_tag)) => {
                self.connection.output.send(self.channel, BasicNack { delivery_tag, ..BasicNack::default() });
            }
            _ if self.is_transactional => {
                return Err(precondition_failed("partial tx completion: a queue is full"));
            }
            // This is what `reject-publish` means without confirms.
            _ => {}
        }
        Ok(())
    }

    fn send_ack(&self, ack: Option<BasicAck>) {
        if let Some(ack) = ack {
            self.connection.output.send(self.channel, ack);
        }
    }

    fn send_return(&self, publish: &PendingPublish) {
        let AmqpMessage { exchange, routing_key, properties, body, .. } =
            AmqpMessage::from_message(publish.publication.message.clone(), "");
        let method =
            BasicReturn { reply_code: NO_ROUTE, reply_text: "NO_ROUTE".to_owned(), exchange, routing_key };
        self.connection.count(Event::Confirmed, publish.sequence.is_some().into());
        self.connection.output.send_message(self.channel, method, &properties, &body);
        self.send_ack(publish.sequence.map(|delivery_tag| BasicAck { delivery_tag, multiple: false }));
    }
}
