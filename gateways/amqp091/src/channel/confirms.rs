//! Publisher confirms: tracks the publishes that are not yet acked or nacked.
//!
//! Invariants: a message is acked only when all its queues have stored it. Confirms are sent in publish
//! order, so an ack with `multiple` never covers a message that is nacked later.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::channel::oneshot;
use phalanx_client::EncodedMessage;
use phalanx_gateway::publish::{Outcome, OutcomeListener, Publication, UnroutedOrigin};
use tokio::time::Instant;

use super::{BarrierGuard, TICK, precondition_failed};
use crate::codec::method::{BasicAck, BasicNack, BasicReturn};
use crate::connection::{BlockedGuard, Charge, Connection};
use crate::error::{ReplyCode, ReplyError};
use crate::limits::BLOCKED_AFTER;
use crate::message::AmqpMessage;
use crate::objects::exchange_name;
use crate::statistics::{Event, Tally};

const NO_ROUTE: u16 = 312;

pub(super) struct Confirms {
    connection: Arc<Connection>,
    channel: u16,
    /// The counters of the channel.
    pub(super) tally: Arc<Tally>,
    pending: VecDeque<PendingRun>,
    /// `None` before `confirm.select`.
    last_sequence: Option<u64>,
    /// Whether a full queue fails the channel, because a commit has no other way to say so.
    pub(super) is_transactional: bool,
    /// When the oldest publish became the oldest.
    waiting_since: Instant,
    blocked: Option<BlockedGuard>,
}

/// Publishes that follow each other, and get their outcomes together.
struct PendingRun {
    finished: oneshot::Receiver<(Vec<Outcome>, Charge)>,
    count: usize,
    first_sequence: Option<u64>,
    /// Kept if they are mandatory.
    returnable: Option<Arc<[EncodedMessage]>>,
    /// Guards that hold back the methods on other channels that wait for this run.
    guards: Vec<BarrierGuard>,
}

/// Holds the memory of a run until its queues have it, also if the connection ends before.
struct RunListener {
    finished: oneshot::Sender<(Vec<Outcome>, Charge)>,
    charge: Charge,
}

impl OutcomeListener for RunListener {
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>) {
        let _ = self.finished.send((outcomes, self.charge));
    }
}

impl Confirms {
    pub(super) fn new(connection: Arc<Connection>, channel: u16) -> Self {
        Self {
            connection,
            channel,
            tally: Arc::default(),
            pending: VecDeque::new(),
            last_sequence: None,
            is_transactional: false,
            waiting_since: Instant::now(),
            blocked: None,
        }
    }

    pub(super) fn count(&self, event: Event, count: usize) {
        self.tally.add(event, count);
        self.connection.session.tallies().add(event, count);
    }

    pub(super) fn select(&mut self) {
        self.last_sequence.get_or_insert(0);
    }

    pub(super) fn is_selected(&self) -> bool {
        self.last_sequence.is_some()
    }

    pub(super) fn pending_count(&self) -> usize {
        self.pending.iter().map(|run| run.count).sum()
    }

    /// Numbers the messages, and returns the publication whose outcomes are theirs.
    pub(super) fn add(
        &mut self,
        messages: &Arc<[EncodedMessage]>,
        is_mandatory: bool,
        charge: Charge,
    ) -> Arc<Publication> {
        if self.pending.is_empty() {
            self.waiting_since = Instant::now();
        }
        let (sender, finished) = oneshot::channel();
        let count = messages.len();
        let first_sequence = self.last_sequence.map(|last| last + 1);
        self.last_sequence = self.last_sequence.map(|last| last + count as u64);
        let returnable = is_mandatory.then(|| Arc::clone(messages));
        self.pending.push_back(PendingRun {
            finished,
            count,
            first_sequence,
            returnable,
            guards: Vec::new(),
        });
        let listener = RunListener { finished: sender, charge };
        if is_mandatory {
            // Its publisher gets an unroutable message back, so that one has not ended here.
            return Publication::of_run(count, listener);
        }
        let messages = Arc::clone(messages);
        let entry = Arc::clone(&self.connection.entry);
        let origin_of = move |position: usize| {
            let message = AmqpMessage::from_message(messages[position].to_message(), "");
            UnroutedOrigin::new(exchange_name(&message.exchange), &message.routing_key, &entry.description())
        };
        Publication::of_run(count, self.connection.session.unrouted().before(listener, origin_of))
    }

    /// Drops the guard when all publishes so far have their outcomes.
    pub(super) fn keep_while_pending(&mut self, guard: BarrierGuard) {
        if let Some(last) = self.pending.back_mut() {
            last.guards.push(guard);
        }
    }

    /// Sends the outcomes that are known, with one frame for all acks that follow each other.
    pub(super) fn poll_outcomes(&mut self, cx: &mut Context<'_>) -> Result<(), ReplyError> {
        let count_before = self.pending.len();
        let mut ack: Option<BasicAck> = None;
        while let Some(Poll::Ready(finished)) =
            self.pending.front_mut().map(|oldest| oldest.finished.poll_unpin(cx))
            && let Some(run) = self.pending.pop_front()
        {
            self.blocked = None;
            let (outcomes, _charge) = finished.expect("a publication always tells its listener");
            self.confirm(&run, &outcomes, &mut ack)?;
        }
        self.send_ack(ack);
        if self.pending.len() < count_before {
            self.waiting_since = Instant::now();
        }
        Ok(())
    }

    /// `ack` covers the publishes before these, and is not sent yet.
    fn confirm(
        &mut self,
        run: &PendingRun,
        outcomes: &[Outcome],
        ack: &mut Option<BasicAck>,
    ) -> Result<(), ReplyError> {
        let mut end = 0;
        for alike in outcomes.chunk_by(|one, next| matches!((one, next), (Outcome::Stored, Outcome::Stored)))
        {
            end += alike.len();
            let sequence = run.first_sequence.map(|first| first + end as u64 - 1);
            let metrics = &self.connection.gateway.metrics;
            match &alike[0] {
                Outcome::Stored => metrics.stored.inc_by(alike.len() as u64),
                Outcome::Unroutable => {
                    metrics.unroutable.inc();
                    if let Some(messages) = &run.returnable {
                        self.count(Event::UnroutableReturned, 1);
                        // A return has no sequence. Clients match it with the next ack.
                        self.send_ack(ack.take());
                        self.send_return(&messages[end - 1], sequence);
                        continue;
                    }
                    self.count(Event::UnroutableDropped, 1);
                }
                refusal => {
                    metrics.refused.inc();
                    self.send_ack(ack.take());
                    self.refuse(sequence, refusal)?;
                    continue;
                }
            }
            if let Some(delivery_tag) = sequence {
                self.count(Event::Confirmed, alike.len());
                *ack = Some(BasicAck { delivery_tag, multiple: ack.is_some() || alike.len() > 1 });
            }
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

    fn refuse(&mut self, sequence: Option<u64>, outcome: &Outcome) -> Result<(), ReplyError> {
        let failure = match outcome {
            Outcome::Refused(error) | Outcome::Unknown(error) => Some(ReplyError::from((**error).clone())),
            _ => None,
        };
        match (failure, sequence) {
            // The publisher has made a mistake, or has no other way to hear of the failure.
            (Some(error), _) if !error.code.closes_connection() || sequence.is_none() => {
                // A later ack with `multiple` would cover this message.
                self.pending.clear();
                return Err(error);
            }
            (_, Some(delivery_tag)) => {
                self.connection.output.send(self.channel, BasicNack { delivery_tag, ..BasicNack::default() });
            }
            _ if self.is_transactional => {
                return Err(precondition_failed("partial tx completion: a queue is full or has a duplicate"));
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

    fn send_return(&self, message: &EncodedMessage, sequence: Option<u64>) {
        let AmqpMessage { exchange, routing_key, properties, body, .. } =
            AmqpMessage::from_message(message.to_message(), "");
        let method =
            BasicReturn { reply_code: NO_ROUTE, reply_text: "NO_ROUTE".to_owned(), exchange, routing_key };
        self.count(Event::Confirmed, sequence.is_some().into());
        self.connection.output.send_message(self.channel, method, &properties, &body);
        self.send_ack(sequence.map(|delivery_tag| BasicAck { delivery_tag, multiple: false }));
    }
}
