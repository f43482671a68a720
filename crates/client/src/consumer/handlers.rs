//! The running handlers of `for_each_concurrent`, and the responses to their settles.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::task::{Id as TaskId, JoinError, JoinSet};
use tokio::time::Instant;
use tracing::{Instrument as _, Span};

use super::Consumer;
use super::delivery::{Delivery, ReturnReason, Settlement};
use super::group_queues::{GroupKey, GroupQueues, NextDelivery};
use super::nack::{Nack, NackAction};
use crate::limits;
use crate::metrics::{HandlerOutcome, QueueMetrics};
use crate::reject_details::RejectDetails;
use crate::settle::Action;
use crate::trace;

/// How a handler's task ended.
enum Outcome {
    Finished(Result<(), Nack>),
    Lost(ReturnReason),
    Panicked(String),
}

impl Outcome {
    fn error_type(&self) -> Option<&'static str> {
        match self {
            Self::Finished(Ok(())) => None,
            Self::Finished(Err(nack)) => Some(match nack.action {
                NackAction::Retry(_) => "nack",
                NackAction::Release => "release",
                NackAction::Defer => "defer",
                NackAction::Reject | NackAction::RejectWithCause => "reject",
            }),
            Self::Lost(_) => Some("lease_over"),
            Self::Panicked(_) => Some("panic"),
        }
    }

    fn as_metric(&self) -> HandlerOutcome {
        match self {
            Self::Finished(Ok(())) => HandlerOutcome::Done,
            Self::Finished(Err(nack)) => match nack.action {
                NackAction::Reject | NackAction::RejectWithCause => HandlerOutcome::Rejected,
                NackAction::Retry(_) | NackAction::Release | NackAction::Defer => HandlerOutcome::Returned,
            },
            Self::Lost(_) => HandlerOutcome::LeaseLost,
            Self::Panicked(_) => HandlerOutcome::Panicked,
        }
    }
}

/// A delivery that is being processed.
struct Job {
    delivery: Arc<Delivery>,
    key: GroupKey,
    /// When the handler started, or `None` if it has not.
    since: Option<Instant>,
    span: Span,
}

/// The server's response to a lease check or a settle.
enum SettleReply {
    /// The result of a lease check: whether the lease is still valid.
    LeaseChecked(Job, bool),
    /// The delivery was returned, so its group may continue.
    Returned(GroupKey),
    /// The delivery was settled. `lease_over` means that the lease had ended, so the message will be
    /// redelivered.
    Settled { key: GroupKey, lease_over: bool },
}

pub(super) struct RunningHandlers<H> {
    limit: usize,
    handler: H,
    /// Whether the shutdown has begun, so that no more handlers may start.
    pub(super) is_stopped: bool,
    metrics: QueueMetrics,
    pub(super) groups: GroupQueues,
    tasks: JoinSet<Outcome>,
    /// The running jobs, by task id.
    jobs: HashMap<TaskId, Job>,
    /// The number of outstanding lease checks. They count towards `limit`.
    lease_check_count: usize,
    replies: FuturesUnordered<BoxFuture<'static, SettleReply>>,
}

impl<H, F> RunningHandlers<H>
where
    H: FnMut(Arc<Delivery>) -> F,
    F: Future<Output = Result<(), Nack>> + Send + 'static,
{
    pub(super) fn new(limit: usize, handler: H, metrics: QueueMetrics) -> Self {
        Self {
            limit,
            handler,
            is_stopped: false,
            metrics,
            groups: GroupQueues::default(),
            tasks: JoinSet::new(),
            jobs: HashMap::new(),
            lease_check_count: 0,
            replies: FuturesUnordered::new(),
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.jobs.is_empty() || !self.replies.is_empty()
    }

    /// Starts as many handlers as possible.
    pub(super) fn start(&mut self) {
        while self.jobs.len() + self.lease_check_count < self.limit
            && let Some(NextDelivery { delivery, key, needs_lease_check }) = self.groups.next()
        {
            let job = Job { delivery, key, since: None, span: Span::none() };
            if job.delivery.is_lost() {
                // The lease ended while the delivery waited.
                self.settle(job, Outcome::Lost(ReturnReason::Expired));
            } else if needs_lease_check {
                self.check_lease(job);
            } else {
                self.run(job);
            }
        }
    }

    /// Checks the lease by extending it, which the server does only if the lease is still valid.
    fn check_lease(&mut self, job: Job) {
        self.lease_check_count += 1;
        let extension = job.delivery.extend(None);
        self.replies.push(async move { SettleReply::LeaseChecked(job, extension.await.is_ok()) }.boxed());
    }

    fn run(&mut self, mut job: Job) {
        job.since = Some(Instant::now());
        let span = trace::process_span(&self.metrics.queue, &job.delivery);
        job.span = span.clone();
        // Unwind safety: as with a panicking task, other handlers see inconsistent state only if they share
        // it with this one.
        let work =
            match catch_unwind(AssertUnwindSafe(|| span.in_scope(|| (self.handler)(job.delivery.clone())))) {
                Ok(work) => work,
                Err(panic) => {
                    let text = panic_text(panic.as_ref());
                    return self.settle(job, Outcome::Panicked(text));
                }
            };
        let delivery = job.delivery.clone();
        let task = async move {
            tokio::select! {
                biased;
                reason = delivery.lost() => Outcome::Lost(reason),
                result = work => Outcome::Finished(result),
            }
        };
        let task = self.tasks.spawn(task.instrument(span));
        self.jobs.insert(task.id(), job);
    }

    /// Processes the completion of one handler, or one response. Cancel safe.
    pub(super) async fn step(&mut self) {
        tokio::select! {
            biased;
            Some(reply) = self.replies.next() => self.handle_reply(reply),
            Some(ended) = self.tasks.join_next_with_id() => {
                let (id, outcome) = match ended {
                    Ok(ended) => ended,
                    Err(error) => (error.id(), Outcome::Panicked(join_error_text(error))),
                };
                let job = self.jobs.remove(&id).expect("every task has its job");
                self.settle(job, outcome);
            }
            else => std::future::pending().await,
        }
    }

    fn handle_reply(&mut self, reply: SettleReply) {
        match reply {
            SettleReply::LeaseChecked(job, is_valid) => {
                self.lease_check_count -= 1;
                if self.is_stopped {
                    self.block_group(job.delivery.settle_by_ref(Action::Release), job.key);
                } else if is_valid {
                    self.groups.lease_confirmed(&job.key);
                    self.run(job);
                } else {
                    job.delivery.abandon();
                    self.groups.finished(job.key, true);
                }
            }
            SettleReply::Returned(key) => self.groups.finished(key, true),
            SettleReply::Settled { key, lease_over: true } => self.groups.require_lease_check(key),
            SettleReply::Settled { lease_over: false, .. } => {}
        }
    }

    fn settle(&mut self, job: Job, outcome: Outcome) {
        let Job { delivery, key, since, span } = job;
        if let Some(kind) = outcome.error_type() {
            trace::record_error_type(&span, kind);
        }
        if let Some(since) = since {
            let handled = outcome.as_metric();
            let duration = since.elapsed();
            self.metrics.report(|metrics, queue| metrics.handled(queue, handled, duration));
        }
        let token = delivery.token();
        let sequence = delivery.sequence();
        // The span of the settle is a child of the handler's span.
        let _inside = span.entered();
        match outcome {
            Outcome::Finished(Ok(())) => self.continue_group(delivery.settle_by_ref(Action::Ack), key),
            Outcome::Finished(Err(nack)) => {
                let reason = nack.reason().unwrap_or_default();
                tracing::debug!(token, sequence, action = ?nack.action, reason, "handler did not process the message");
                match nack.action {
                    NackAction::Retry(delay) => {
                        self.block_group(delivery.settle_by_ref(Action::nack(delay)), key)
                    }
                    NackAction::Release => self.block_group(delivery.settle_by_ref(Action::Release), key),
                    NackAction::Defer => self.continue_group(delivery.settle_by_ref(Action::Defer), key),
                    NackAction::Reject => self.continue_group(delivery.settle_by_ref(Action::Reject), key),
                    NackAction::RejectWithCause => {
                        self.continue_group(delivery.reject_by_ref(RejectDetails::new(reason)), key)
                    }
                }
            }
            Outcome::Panicked(text) => {
                tracing::error!(token, sequence, panic = text, "handler panicked");
                self.block_group(delivery.settle_by_ref(Action::nack(limits::NACK_DELAY)), key);
            }
            Outcome::Lost(reason) => {
                tracing::debug!(token, sequence, ?reason, "lease was lost");
                if key.is_some() && !delivery.has_ended() {
                    // By the server's clock the lease may last a moment longer. End it with a nack, because
                    // the group's next message must not start before that.
                    self.block_group(delivery.settle_by_ref(Action::nack(Duration::ZERO)), key);
                } else {
                    delivery.abandon();
                    self.groups.finished(key, true);
                }
            }
        }
    }

    /// Lets the group continue after a final settle, without waiting for the server's response.
    fn continue_group(&mut self, settlement: Settlement, key: GroupKey) {
        self.groups.finished(key.clone(), false);
        let reply = async move { SettleReply::Settled { key, lease_over: settlement.await.is_err() } };
        self.replies.push(reply.boxed());
    }

    /// Blocks the group until the server has confirmed that the message was returned.
    fn block_group(&mut self, settlement: Settlement, key: GroupKey) {
        let reply = async move {
            // The result does not matter: the lease of the group's next delivery is checked in any case.
            let _result = settlement.await;
            SettleReply::Returned(key)
        };
        self.replies.push(reply.boxed());
    }

    /// Waits for the running handlers, and meanwhile releases all other deliveries. If no handler is running,
    /// it does nothing, because closing the consumer releases them.
    pub(super) async fn drain(&mut self, consumer: &mut Consumer) {
        if self.jobs.is_empty() {
            return;
        }
        consumer.set_window(1, 1);
        for delivery in self.groups.take_all() {
            self.block_group(delivery.settle_by_ref(Action::Release), None);
        }
        let mut open = true;
        while !self.jobs.is_empty() {
            tokio::select! {
                biased;
                () = self.step() => {}
                delivery = consumer.next(), if open => match delivery {
                    Some(Ok(delivery)) => self.block_group(delivery.settle_by_ref(Action::Release), None),
                    // `close` reports the error that ended the consumer.
                    Some(Err(_)) | None => open = false,
                },
            }
        }
    }
}

fn join_error_text(error: JoinError) -> String {
    match error.try_into_panic() {
        Ok(panic) => panic_text(panic.as_ref()),
        Err(error) => error.to_string(),
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| String::from("the panic payload is not a string"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_to_reject_count_as_rejected() {
        for nack in [Nack::reject("malformed"), Nack::reject_with_cause("malformed")] {
            assert_eq!(Outcome::Finished(Err(nack)).as_metric(), HandlerOutcome::Rejected);
        }
    }
}
