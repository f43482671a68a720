//! The task of one producer: sends messages as the plan says, and records the outcome and latency of each.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::stream::{FuturesUnordered, StreamExt as _};

use super::check::{MessageId, SentMessages};
use super::{Latencies, LoadState, SendRate, stamp};
use crate::target::{Producer, SendError};
use crate::{Error, limits};

/// Results of a producer's sends.
#[derive(Debug, Default)]
pub(super) struct ProducerResult {
    pub(super) producer_index: usize,
    pub(super) sent: SentMessages,
    pub(super) sends: Latencies,
    pub(super) refused: u64,
    pub(super) refused_without_delay: u64,
    pub(super) unknown: u64,
    pub(super) held_back: u64,
    pub(super) first_error: Option<String>,
    is_broken: bool,
    /// The retry delay that a rejection has asked for.
    pause: Option<Duration>,
}

/// A send that is not confirmed yet.
struct PendingSend<C> {
    message: u64,
    began: Instant,
    confirmation: C,
}

/// The result of a send, and its times.
struct SendResult {
    message: u64,
    began: Instant,
    ended: Instant,
    result: Result<(), SendError>,
}

impl<C: Future<Output = Result<(), SendError>> + Unpin> Future for PendingSend<C> {
    type Output = SendResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<SendResult> {
        let message = self.message;
        let began = self.began;
        Pin::new(&mut self.confirmation).poll(cx).map(|result| SendResult {
            message,
            began,
            ended: Instant::now(),
            result,
        })
    }
}

type PendingSends<P> = FuturesUnordered<PendingSend<<P as Producer>::Confirmation>>;

/// Sends as planned, then waits for the outstanding confirmations.
pub(super) async fn produce<P: Producer>(
    state: Arc<LoadState>,
    mut producer: P,
    producer_index: usize,
) -> Result<ProducerResult, Error> {
    let mut result = ProducerResult { producer_index, ..ProducerResult::default() };
    let mut pending = PendingSends::<P>::new();
    match state.plan.send_rate {
        SendRate::FullWindow => keep_window_full(&state, &mut producer, &mut result, &mut pending).await,
        SendRate::PerSecond(rate) => {
            let own = rate / state.plan.producers as f64;
            send_at_rate(&state, &mut producer, &mut result, &mut pending, own).await;
        }
    }
    let deadline = tokio::time::Instant::now() + limits::FLUSH_DEADLINE;
    while let Ok(Some(answer)) = tokio::time::timeout_at(deadline, pending.next()).await {
        result.record_result(&state, answer);
    }
    // Sends without a response have an unknown outcome.
    result.unknown += pending.len() as u64;
    if !result.is_broken {
        producer.close().await?;
    }
    Ok(result)
}

/// Keeps the window full until the load is over.
async fn keep_window_full<P: Producer>(
    state: &LoadState,
    producer: &mut P,
    result: &mut ProducerResult,
    pending: &mut PendingSends<P>,
) {
    let mut is_finished = false;
    loop {
        while !is_finished && result.pause.is_none() && pending.len() < state.plan.producer_window {
            is_finished = result.is_broken || state.is_over(Instant::now()) || !state.take_from_quota();
            if !is_finished {
                result.send(state, producer, pending).await;
            }
        }
        if is_finished {
            return;
        }
        if let Some(answer) = pending.next().await {
            result.record_result(state, answer);
        }
        if let Some(pause) = result.pause.take() {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Sends at a fixed rate, as far as the window allows, until the load is over.
async fn send_at_rate<P: Producer>(
    state: &LoadState,
    producer: &mut P,
    result: &mut ProducerResult,
    pending: &mut PendingSends<P>,
    per_second: f64,
) {
    let begin = Instant::now();
    let mut begun = 0_u64;
    loop {
        let now = Instant::now();
        if result.is_broken || state.is_over(now) {
            return;
        }
        let due = ((now - begin).as_secs_f64() * per_second) as u64;
        while begun < due && !result.is_broken {
            if pending.len() >= state.plan.producer_window {
                result.held_back += due - begun;
                begun = due;
                break;
            }
            begun += 1;
            result.send(state, producer, pending).await;
        }
        // Collect the responses that have arrived, and those that arrive during a short pause.
        let pause = tokio::time::sleep(limits::SCHEDULE_PAUSE);
        tokio::pin!(pause);
        loop {
            tokio::select! {
                biased;
                Some(answer) = pending.next(), if !pending.is_empty() => result.record_result(state, answer),
                () = &mut pause => break,
            }
        }
    }
}

impl ProducerResult {
    async fn send<P: Producer>(
        &mut self,
        shared: &LoadState,
        producer: &mut P,
        flying: &mut PendingSends<P>,
    ) {
        let message = self.sent.begin();
        if message >= limits::MESSAGES_PER_PRODUCER_MAX {
            self.is_broken = true;
            return;
        }
        let number = MessageId { producer: self.producer_index, message };
        let began = Instant::now();
        match producer.send(stamp::body(number, shared.begin, shared.plan.body_bytes)).await {
            Ok(confirmation) => flying.push(PendingSend { message, began, confirmation }),
            Err(error) => self.record_error(error),
        }
    }

    fn record_result(&mut self, shared: &LoadState, answer: SendResult) {
        if let Err(error) = answer.result {
            return self.record_error(error);
        }
        self.sent.confirm(answer.message);
        shared.confirmations.record_event(answer.ended);
        if shared.counts(answer.ended) {
            self.sends.record(answer.ended - answer.began);
        }
    }

    fn record_error(&mut self, error: SendError) {
        let message = match error {
            SendError::Refused { retry_after, message } => {
                self.refused += 1;
                self.refused_without_delay += u64::from(retry_after.is_none());
                self.pause = Some(
                    retry_after.unwrap_or_default().clamp(limits::REFUSED_PAUSE, limits::REFUSED_PAUSE_MAX),
                );
                message
            }
            SendError::Unknown { message } => {
                self.unknown += 1;
                message
            }
            SendError::Broken { message } => {
                self.unknown += 1;
                self.is_broken = true;
                message
            }
        };
        self.first_error.get_or_insert(message);
    }
}
