//! The only client of a queue that it deletes and creates again and again. It always uses the same name,
//! consumer id, producer and deduplication ids, and it settles tokens of earlier incarnations.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use phalanx_proto::v1;

use super::receiver::body_of;
use super::single_attempt::{CallError, SingleAttemptClient};
use super::{Actor, DEDUP_WINDOW, NEVER_PARKED, Phase, RESUME, number_of};
use crate::history::{Action, EventKind, IncarnationEvent, Outcome, RawSendResult};

/// Much shorter than a run, so that messages that nobody settles come again.
const LEASE: Duration = Duration::from_millis(1_200);
/// Number of deduplication ids: few enough for every incarnation to use those of the one before.
const DEDUP_IDS: u64 = 2;
/// Most tokens of earlier incarnations that are kept for settling.
const OLD_TOKENS_MAX: usize = 8;
/// Most messages of one receive.
const RECEIVE_MAX: u32 = 4;

struct RecreatingClient {
    actor: Actor,
    calls: SingleAttemptClient,
    holder: u64,
    /// The producer, and the number of its next batch in this incarnation.
    producer: (u64, u64),
    /// Tokens of this incarnation. `old_tokens` are those of earlier ones.
    tokens: Vec<u64>,
    old_tokens: Vec<u64>,
    /// A call has found that the queue does not exist.
    is_gone: bool,
}

pub(super) async fn run(actor: Actor) {
    let once = SingleAttemptClient::new(&actor);
    let (holder, producer) = (actor.shared.new_id(), (actor.shared.new_id(), 1));
    let mut client = RecreatingClient {
        actor,
        calls: once,
        holder,
        producer,
        tokens: Vec::new(),
        old_tokens: Vec::new(),
        is_gone: false,
    };
    while client.works() {
        client.run_incarnation().await;
    }
    client.actor.shared.sending.fetch_sub(1, Relaxed);
    // Consumes what the last incarnation holds, or one that a late creation has made.
    while client.actor.shared.phase() != Phase::Stopped {
        client.receive().await;
        client.actor.pause(20..100).await;
    }
}

impl RecreatingClient {
    fn works(&self) -> bool {
        self.actor.shared.phase() == Phase::Work
    }

    fn record(&self, event: IncarnationEvent) {
        self.actor.recorder.add(EventKind::Incarnation { name: self.actor.queue.number, event });
    }

    async fn run_incarnation(&mut self) {
        self.create().await;
        // Old tokens must settle nothing, neither before the first message of this incarnation nor after it.
        self.settle_old().await;
        let rounds = self.actor.random.within(1..4);
        for _ in 0..rounds {
            if !self.works() || self.is_gone {
                break;
            }
            self.send().await;
            self.receive().await;
            self.settle_old().await;
            self.actor.pause(10..120).await;
        }
        if self.works() {
            self.delete().await;
        }
    }

    /// Creates the queue, unless the work phase is over before that.
    async fn create(&mut self) {
        let millis = |duration: Duration| duration.as_millis() as u64;
        while self.works() {
            let settings = v1::QueueSettings {
                lease_ms: millis(LEASE),
                dedup_window_ms: millis(DEDUP_WINDOW),
                resume_ms: millis(RESUME),
                max_deliveries: NEVER_PARKED,
                ..Default::default()
            };
            match self.calls.create(&mut self.actor, settings).await {
                Ok(uid) => {
                    self.record(IncarnationEvent::Created { uid });
                    self.is_gone = false;
                    return;
                }
                Err(CallError::Unknown(_)) => self.record(IncarnationEvent::OutcomeUnknown),
                Err(CallError::QueueGone | CallError::Refused) => {}
            }
            self.actor.pause(20..100).await;
        }
    }

    /// Deletes the queue, unless the work phase is over before that.
    async fn delete(&mut self) {
        while self.works() {
            match self.calls.delete(&mut self.actor).await {
                Ok(()) | Err(CallError::QueueGone) => {
                    self.record(IncarnationEvent::Deleted);
                    self.old_tokens.append(&mut self.tokens);
                    let over = self.old_tokens.len().saturating_sub(OLD_TOKENS_MAX);
                    self.old_tokens.drain(..over);
                    self.producer.1 = 1;
                    return;
                }
                Err(CallError::Unknown(_)) => self.record(IncarnationEvent::OutcomeUnknown),
                Err(CallError::Refused) => {}
            }
            self.actor.pause(20..100).await;
        }
    }

    async fn send(&mut self) {
        let count = self.actor.random.within(1..4);
        let mut messages = Vec::new();
        let mut batches = Vec::new();
        for _ in 0..count {
            let number = self.actor.shared.new_message_number();
            let dedup = self.actor.random.chance(30).then(|| self.actor.random.within(0..DEDUP_IDS));
            let deduplication_id = dedup.map(|id| format!("dedup-{id}")).unwrap_or_default();
            let body = bytes::Bytes::copy_from_slice(&number.to_be_bytes());
            batches.push(v1::Message { body, deduplication_id, ..Default::default() });
            messages.push((number, dedup));
        }
        let (producer, first) = self.producer;
        let (stored, end) = self.calls.send(&mut self.actor, producer, first, batches).await;
        self.producer = match end {
            Ok(()) => (producer, first + count),
            // What it has sent is unknown, and so is its next number.
            Err(_) => (self.actor.shared.new_id(), 1),
        };
        let why = match &end {
            Err(CallError::Unknown(why)) => why.clone(),
            _ => "not confirmed".to_owned(),
        };
        self.note(&end);
        let mut stored = stored.into_iter();
        for (message, dedup) in messages {
            let end: Outcome<RawSendResult> =
                stored.next().map_or_else(|| Outcome::Unknown(why.clone()), Outcome::Known);
            self.record(IncarnationEvent::Sent { producer, message, dedup, end });
        }
    }

    async fn receive(&mut self) {
        let answer = self.calls.receive(&mut self.actor, self.holder, RECEIVE_MAX).await;
        self.note(&answer);
        let deliveries = answer.unwrap_or_default();
        for delivery in &deliveries {
            let (token, sequence) = (delivery.token, delivery.sequence);
            let message = number_of(&body_of(delivery));
            self.record(IncarnationEvent::Delivered { token, sequence, message });
            self.tokens.push(token);
        }
        for delivery in deliveries {
            let dice = if self.works() { self.actor.random.within(0..100) } else { 0 };
            match dice {
                0..35 => self.settle(delivery.token, Action::Ack).await,
                35..65 => self.settle(delivery.token, Action::Nack { delay_ms: 0 }).await,
                65..75 => self.settle(delivery.token, Action::Extend).await,
                // The queue may be deleted while it is leased.
                _ => {}
            }
        }
    }

    async fn settle_old(&mut self) {
        if !self.old_tokens.is_empty() && self.works() && self.actor.random.chance(60) {
            let token = *self.actor.random.pick(&self.old_tokens);
            let action =
                *self.actor.random.pick(&[Action::Ack, Action::Nack { delay_ms: 0 }, Action::Extend]);
            self.settle(token, action).await;
        }
    }

    async fn settle(&mut self, token: u64, action: Action) {
        let answer = self.calls.settle(&mut self.actor, self.holder, token, action).await;
        self.note(&answer);
        let end = match answer {
            Ok(end) => end,
            Err(CallError::QueueGone | CallError::Refused) => Outcome::Refused("nothing was done".to_owned()),
            Err(CallError::Unknown(why)) => Outcome::Unknown(why),
        };
        self.record(IncarnationEvent::Settled { token, action, end });
    }

    fn note<T>(&mut self, answer: &Result<T, CallError>) {
        self.is_gone |= matches!(answer, Err(CallError::QueueGone));
    }
}
