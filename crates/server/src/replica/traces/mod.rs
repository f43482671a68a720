//! Distributed tracing of individual messages.
//!
//! If a message's `traceparent` is marked as sampled, the leader of its queue records three spans as children
//! of the sender's span: how long the message took to commit, how long it waited for a consumer, and how long
//! the consumer held it.
//!
//! Invariants: nothing waits for a span, memory is bounded, and without a [`SpanSink`] messages are not even
//! inspected. Deliveries in flight are remembered on this node only, so after a change of leader their last
//! span is missing.

mod context;
mod log;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_raft::Group;
use phalanx_state_machine::command::{Batch, Command, CommandKind, NewMessage, Settle, SettleAction};
use phalanx_state_machine::ids::{QueueUid, Sequence, TimestampMs, Token};
use phalanx_state_machine::reply::{Delivery, Reply, Sent};

use crate::platform::clock::Clock;

pub use context::TraceContext;
pub use log::TracedLog;
pub use phalanx_state_machine::reply::SettleResult;

/// Maximum number of deliveries that are remembered until they are settled. Beyond that, the oldest lose
/// their last span.
const IN_FLIGHT_MAX: usize = 65_536;

/// The part of a message's life that a span covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// From the proposal until the message was on disk on a majority, and applied.
    Commit,
    /// From the message's enqueue time until its delivery to a consumer.
    Wait,
    /// From the delivery until the consumer settled the message, with the result.
    Process(SettleResult),
}

/// A finished span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The sender's span.
    pub parent: TraceContext,
    /// What the span covers.
    pub kind: SpanKind,
    /// Name of the queue or subscription. For a commit it may also name a topic.
    pub queue: String,
    /// The message's sequence in that queue.
    pub sequence: Sequence,
    /// Number of the delivery, from 1; 0 for a commit.
    pub attempt: u32,
    /// When the span ended, ms since the Unix epoch, by this node's clock.
    pub end_ms: u64,
    /// The span's duration.
    pub duration: Duration,
}

/// Receives finished spans.
pub trait SpanSink: Send + Sync + 'static {
    /// Takes one span. Must not block.
    fn span(&self, span: Span);
}

/// Records the spans of traced messages for all groups on this node.
pub struct Traces {
    sink: Arc<dyn SpanSink>,
    clock: Arc<dyn Clock>,
    /// The catalog, for looking up the names of queues.
    catalog: OnceLock<Arc<Group>>,
    in_flight: Mutex<InFlightDeliveries>,
}

/// Deliveries of traced messages that are not settled.
#[derive(Default)]
struct InFlightDeliveries {
    by_token: BTreeMap<(QueueUid, Token), InFlightDelivery>,
    /// The keys of `by_token`, oldest first, for eviction. It also has keys of deliveries that were settled
    /// since.
    order: VecDeque<(QueueUid, Token)>,
}

struct InFlightDelivery {
    parent: TraceContext,
    sequence: Sequence,
    attempt: u32,
    /// When it was delivered, on the monotonic clock.
    delivered_at: Duration,
}

/// A command of an entry that concerns traced messages.
struct TracedCommand {
    command_index: usize,
    action: TracedAction,
}

enum TracedAction {
    Sends(Vec<SentMessage>),
    Settles(QueueUid),
    /// Sends and settles in one command.
    Transaction(Vec<SentMessage>, Vec<(QueueUid, Token, SettleResult)>),
}

/// A traced message that is being sent.
struct SentMessage {
    uid: QueueUid,
    /// Index of the message's send in the command. `position` is the message's index in that send.
    send_index: usize,
    position: u32,
    parent: TraceContext,
}

/// The traced messages of one send. `send` is the index of that send in its command.
fn traced(send: usize, uid: QueueUid, messages: &[NewMessage]) -> impl Iterator<Item = SentMessage> {
    let contexts = (0..)
        .zip(messages)
        .filter_map(|(position, one)| Some((position, TraceContext::from_payload(&one.payload)?)));
    contexts.map(move |(position, parent)| SentMessage { uid, send_index: send, position, parent })
}

/// The tokens that a transaction settles, with the result that they get if it is applied.
fn settled_tokens(settle: &Settle) -> impl Iterator<Item = (QueueUid, Token, SettleResult)> {
    settle.items.iter().flat_map(move |item| {
        let is_ack = item.action() == SettleAction::Ack;
        let result = if is_ack { SettleResult::Acked } else { SettleResult::Rejected };
        item.tokens.iter().map(move |range| (settle.uid, range.first, result))
    })
}

/// The sequence that the message at `position` of a send was given. `None` if the message was a duplicate, or
/// the whole send was a retry. Duplicates get no sequence, so they shift the later ones.
fn sequence_of(sent: &Sent, position: u32) -> Option<Sequence> {
    let mut duplicates_before = 0;
    for (duplicate, _) in &sent.duplicates {
        if *duplicate == position {
            return None;
        }
        duplicates_before += u64::from(*duplicate < position);
    }
    (!sent.repeated).then(|| sent.first + u64::from(position) - duplicates_before)
}

impl Traces {
    /// Reports spans to `sink`.
    #[must_use]
    pub fn new(sink: Arc<dyn SpanSink>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { sink, clock, catalog: OnceLock::new(), in_flight: Mutex::default() })
    }

    /// Sets the catalog's group, in which the names of queues are looked up.
    pub(crate) fn set_catalog(&self, catalog: &Arc<Group>) {
        // The catalog is opened once, so this is the first call.
        let _ = self.catalog.set(Arc::clone(catalog));
    }

    /// Records that a consumer got a message, at machine time `now_ms`.
    pub(crate) fn delivered(&self, uid: QueueUid, delivery: &Delivery, payload: &Bytes, now_ms: TimestampMs) {
        let Some(parent) = TraceContext::from_payload(payload) else { return };
        // A consumer that attaches again gets its leased messages a second time, which must not repeat the
        // span.
        if self.in_flight.lock().by_token.contains_key(&(uid, delivery.token)) {
            return;
        }
        let Delivery { sequence, attempt, token, enqueued_ms, .. } = *delivery;
        let waited = Duration::from_millis(now_ms.saturating_sub(enqueued_ms));
        self.emit(uid, parent, SpanKind::Wait, (sequence, attempt), waited);
        let held = InFlightDelivery { parent, sequence, attempt, delivered_at: self.clock.monotonic() };
        let mut in_flight = self.in_flight.lock();
        in_flight.by_token.insert((uid, token), held);
        in_flight.order.push_back((uid, token));
        if in_flight.order.len() > IN_FLIGHT_MAX
            && let Some(oldest) = in_flight.order.pop_front()
        {
            in_flight.by_token.remove(&oldest);
        }
    }

    fn emit(
        &self,
        uid: QueueUid,
        parent: TraceContext,
        kind: SpanKind,
        (sequence, attempt): (Sequence, u32),
        duration: Duration,
    ) {
        let name = self.catalog.get().and_then(|catalog| {
            catalog.read(|machine| Some(machine.catalog_state()?.queue(uid)?.name.clone()))
        });
        let queue = name.unwrap_or_else(|| uid.to_string());
        self.sink.span(Span {
            parent,
            kind,
            queue,
            sequence,
            attempt,
            end_ms: self.clock.wall_ms(),
            duration,
        });
    }

    /// Finds the commands of an entry that concern traced messages.
    fn find_traced(&self, batch: &Batch) -> Vec<TracedCommand> {
        let has_in_flight = !self.in_flight.lock().by_token.is_empty();
        let seen = |(command_index, command): (usize, &Command)| {
            let action = match command.kind.as_ref()? {
                CommandKind::Send(send) => TracedAction::Sends(traced(0, send.uid, &send.messages).collect()),
                CommandKind::Settle(settle) if has_in_flight => TracedAction::Settles(settle.uid),
                CommandKind::Transaction(all) => {
                    let sends = all.sends.iter().enumerate();
                    let sends = sends.flat_map(|(at, send)| traced(at, send.uid, &send.messages));
                    TracedAction::Transaction(
                        sends.collect(),
                        all.settles.iter().flat_map(settled_tokens).collect(),
                    )
                }
                _ => return None,
            };
            let is_empty = matches!(&action, TracedAction::Sends(traced) if traced.is_empty());
            (!is_empty).then_some(TracedCommand { command_index, action })
        };
        batch.commands.iter().enumerate().filter_map(seen).collect()
    }

    /// Reports the spans of an applied entry. It was proposed at `since` on the monotonic clock.
    fn emit_applied(&self, commands: Vec<TracedCommand>, replies: &[Reply], since: Duration) {
        let took = self.clock.monotonic().saturating_sub(since);
        for TracedCommand { command_index, action } in commands {
            match (action, replies.get(command_index)) {
                (TracedAction::Sends(traced), Some(Reply::Sent(sent))) => {
                    self.emit_commits(&traced, std::slice::from_ref(sent), took);
                }
                (TracedAction::Settles(uid), Some(Reply::Settled { outcomes })) => {
                    outcomes.iter().for_each(|outcome| self.emit_settled(uid, outcome.token, outcome.result));
                }
                (
                    TracedAction::Transaction(traced, settles),
                    Some(Reply::Transacted { sent, repeated: false }),
                ) => {
                    self.emit_commits(&traced, sent, took);
                    settles
                        .into_iter()
                        .for_each(|(uid, token, result)| self.emit_settled(uid, token, result));
                }
                _ => {}
            }
        }
    }

    fn emit_commits(&self, messages: &[SentMessage], sent: &[Sent], took: Duration) {
        for message in messages {
            let sequence = sent.get(message.send_index).and_then(|sent| sequence_of(sent, message.position));
            if let Some(sequence) = sequence {
                self.emit(message.uid, message.parent, SpanKind::Commit, (sequence, 0), took);
            }
        }
    }

    /// Reports the `Process` span of a delivery, unless its lease was only extended.
    fn emit_settled(&self, uid: QueueUid, token: Token, result: SettleResult) {
        if matches!(result, SettleResult::Extended(_)) {
            return;
        }
        let held = self.in_flight.lock().by_token.remove(&(uid, token));
        if let Some(InFlightDelivery { parent, sequence, attempt, delivered_at: since }) = held {
            let took = self.clock.monotonic().saturating_sub(since);
            self.emit(uid, parent, SpanKind::Process(result), (sequence, attempt), took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_a_batch_are_found_between_duplicates() {
        let sent = Sent { first: 10, count: 2, duplicates: vec![(1, 4)], ..Sent::default() };
        assert_eq!([0, 1, 2].map(|position| sequence_of(&sent, position)), [Some(10), None, Some(11)]);
        assert_eq!(sequence_of(&Sent { repeated: true, ..sent }, 0), None, "it was told the first time");
    }
}
