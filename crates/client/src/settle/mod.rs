//! Settles deliveries by their tokens, for programs that have no [`Delivery`](crate::Delivery) handle.

mod item;

use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use phalanx_levels::Feature;
use phalanx_proto::{parts, v1};
use tokio::time::Instant;
use tracing::Span;

use crate::call::{Call, Idempotency};
use crate::client::{Client, Shared, messages_client};
use crate::error::Error;
use crate::header_changes::HeaderChanges;
use crate::id::Id;
use crate::limits;
use crate::parts::{all_changed, in_order, positions_by_part};
use crate::reject_details::RejectDetails;
use crate::router::QueueKey;
use crate::trace;
use crate::unix_ms;
pub(crate) use item::Action;
pub use item::SettleItem;

/// The result of settling a delivery. If the delivery was already settled, this is the result of the first
/// settle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettleOutcome {
    /// The message was acknowledged.
    Acked,
    /// The message was returned, released or deferred.
    Nacked,
    /// The message was rejected.
    Rejected,
    /// The lease was extended.
    Extended {
        /// The time left on the lease. For an extension to the original length, it is computed from the
        /// server's deadline and this machine's clock.
        lease: Duration,
    },
    /// The lease had already ended or belongs to another consumer, so the settle had no effect.
    LeaseOver,
    /// The call was retried after a lost response and found that the lease had ended. The first attempt may
    /// have settled the delivery.
    OutcomeUnknown,
}

impl Client {
    /// Settles deliveries that `consumer` has received, with [`receive_as`](Self::receive_as) or in any other
    /// way. Returns one outcome for each item, in order.
    ///
    /// Use this if you have a delivery's token but no handle, for example because another process received
    /// it. Settling is idempotent: a retry returns the same outcome for as long as the queue remembers the
    /// consumer, which is at least the reconnect grace after the consumer's last call.
    ///
    /// More than 4,096 items are split into several calls. If one of them fails, the items of the earlier
    /// calls stay settled, and it is safe to retry with all items.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, [`Error::Invalid`] for a token of 0 or a
    /// duration of more than 12 h, and [`Error::OutcomeUnknown`] if no response arrived.
    pub async fn settle_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        items: &[SettleItem],
    ) -> Result<Vec<SettleOutcome>, Error> {
        let key = self.key(queue);
        let mut outcomes = Vec::with_capacity(items.len());
        for page in items.chunks(limits::SETTLES_PER_FRAME) {
            outcomes.extend(self.shared.settle_items(&key, consumer, page, None, None).await?);
        }
        Ok(outcomes)
    }

    /// Rejects one delivery by its token, like [`settle_as`](Self::settle_as) with [`SettleItem::reject`],
    /// and records the reason in the dead letter.
    ///
    /// # Errors
    /// Returns the same errors as [`settle_as`](Self::settle_as), and [`Error::Invalid`] if the headers
    /// exceed the limits of [`RejectDetails`].
    pub async fn reject_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        token: u64,
        details: RejectDetails,
    ) -> Result<SettleOutcome, Error> {
        let key = self.key(queue);
        let details = Some(details.into_wire()?);
        Ok(self.shared.settle_items(&key, consumer, &[SettleItem::reject(token)], details, None).await?[0])
    }

    /// Nacks, defers or rejects one delivery by its token, and changes the message's headers.
    ///
    /// Later deliveries, peeks and the dead letter see the changes, but other subscriptions do not. Requires
    /// feature level 9.
    ///
    /// # Errors
    /// Returns the same errors as [`settle_as`](Self::settle_as), and [`Error::Invalid`] if the changes
    /// exceed the limits of [`HeaderChanges`].
    pub async fn settle_with_headers(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        item: SettleItem,
        changes: HeaderChanges,
    ) -> Result<SettleOutcome, Error> {
        let key = self.key(queue);
        Ok(self.shared.settle_items(&key, consumer, &[item], None, changes.into_wire()).await?[0])
    }

    /// Rejects one delivery with a reason and changes its headers. It combines [`reject_as`](Self::reject_as)
    /// and [`settle_with_headers`](Self::settle_with_headers).
    ///
    /// # Errors
    /// Returns the errors of [`reject_as`](Self::reject_as) and
    /// [`settle_with_headers`](Self::settle_with_headers).
    pub async fn reject_with_headers(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        token: u64,
        details: RejectDetails,
        changes: HeaderChanges,
    ) -> Result<SettleOutcome, Error> {
        let key = self.key(queue);
        let details = Some(details.into_wire()?);
        let items = [SettleItem::reject(token)];
        Ok(self.shared.settle_items(&key, consumer, &items, details, changes.into_wire()).await?[0])
    }
}

/// The outcome of one item, and the result that metrics and traces get.
struct Settled {
    outcome: SettleOutcome,
    result: Result<(), Error>,
}

impl Shared {
    async fn settle_items(
        &self,
        queue: &QueueKey,
        consumer: Id,
        items: &[SettleItem],
        details: Option<Box<v1::RejectDetails>>,
        headers: Option<Box<v1::HeaderChanges>>,
    ) -> Result<Vec<SettleOutcome>, Error> {
        let details = &details;
        let headers = &headers;
        self.with_parts(queue, |count| async move {
            if count == 0 {
                return self.settle_in(queue, consumer, items, details.clone(), headers.clone()).await;
            }
            let by_part = positions_by_part(items.iter().map(|item| parts::of_token(item.token, count)));
            let mut settles = Vec::new();
            for (number, positions) in &by_part {
                let part = queue.part(*number, count);
                let own: Vec<SettleItem> = positions.iter().map(|position| items[*position]).collect();
                settles.push(async move {
                    self.settle_in(&part, consumer, &own, details.clone(), headers.clone()).await
                });
            }
            let outcomes = all_changed(join_all(settles).await)?;
            Ok(in_order(by_part.into_values().flatten(), outcomes.into_iter().flatten()))
        })
        .await
    }

    async fn settle_in(
        &self,
        queue: &QueueKey,
        consumer: Id,
        items: &[SettleItem],
        details: Option<Box<v1::RejectDetails>>,
        headers: Option<Box<v1::HeaderChanges>>,
    ) -> Result<Vec<SettleOutcome>, Error> {
        if headers.is_some() {
            self.require_level(queue, Feature::Holds, "changing headers").await?;
        }
        let since = Instant::now();
        let spans: Vec<Span> =
            items.iter().map(|item| trace::settle_span(queue, item.action.kind(), item.token)).collect();
        let single = |item: &SettleItem| v1::TokenRange { first: item.token, last: item.token };
        // One item for many tokens makes a smaller log entry, and lets the server settle them in runs.
        let wire = items
            .chunk_by(|one, next| one.action == next.action && !one.action.is_late())
            .map(|run| v1::SettleItem {
                details: details.clone(),
                headers: headers.clone(),
                ..run[0].action.into_wire(run.iter().map(single).collect())
            })
            .collect();
        let was_retried = AtomicBool::new(false);
        let response = self.settle(queue, consumer, wire, &was_retried).await;
        let settled = response.and_then(|response| read_response(items, response, was_retried.into_inner()));
        let latency = since.elapsed();
        let metrics = self.queue_metrics(queue);
        for (index, (item, span)) in items.iter().zip(&spans).enumerate() {
            let result = match &settled {
                Ok(settled) => settled[index].result.as_ref().copied(),
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                trace::record_error(span, error);
            }
            metrics.report(|metrics, queue| metrics.settled(queue, item.action.kind(), result, latency));
        }
        Ok(settled?.into_iter().map(|settled| settled.outcome).collect())
    }

    /// Calls `Settle`. `was_retried` is set once an attempt may have been executed without a response.
    pub(crate) async fn settle(
        &self,
        queue: &QueueKey,
        consumer: Id,
        items: Vec<v1::SettleItem>,
        was_retried: &AtomicBool,
    ) -> Result<v1::SettleResponse, Error> {
        let request = v1::SettleRequest {
            namespace: queue.namespace.to_string(),
            queue: queue.name.to_string(),
            consumer_id: consumer.to_bytes(),
            items,
            relayed_to: None,
        };
        let call =
            Call { outcome_unknown: Some(was_retried), ..self.to_queue(queue, Idempotency::Idempotent) };
        self.call(call, |target, _| {
            let request = request.clone();
            async move { messages_client(&target).settle(request).await }
        })
        .await
    }
}

impl Client {
    /// Records that messages of `queue` were relayed to `target`. A relay calls this after its sends and
    /// before it acknowledges the source messages.
    ///
    /// A standby region then applies those acknowledgements only after the sends, so that its promotion
    /// cannot lose the messages. A [transaction](Self::transaction) does not need this call.
    ///
    /// # Errors
    /// Returns an error if the cluster is below feature level 10, or if one of the two queues is unavailable.
    pub async fn record_relay(&self, queue: &str, target_namespace: &str, target: &str) -> Result<(), Error> {
        self.try_record_relay(queue, target_namespace, target).await.map(drop)
    }

    /// Like [`Self::record_relay`]. Returns `false` if the cluster has no standby, and so records nothing.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::record_relay`].
    #[doc(hidden)]
    pub async fn try_record_relay(
        &self,
        queue: &str,
        target_namespace: &str,
        target: &str,
    ) -> Result<bool, Error> {
        let queue = QueueKey { namespace: self.namespace().into(), name: queue.into() };
        let request = v1::SettleRequest {
            namespace: queue.namespace.to_string(),
            queue: queue.name.to_string(),
            consumer_id: self.random_id().to_bytes(),
            items: Vec::new(),
            relayed_to: Some(v1::RelayTarget {
                namespace: target_namespace.to_owned(),
                name: target.to_owned(),
            }),
        };
        let recording =
            self.shared.call(self.shared.to_queue(&queue, Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { messages_client(&target).settle(request).await }
            });
        Ok(!recording.await?.relay_unrecorded)
    }
}

/// Parses the response to a call that settled single tokens. It has one result for each token, in order.
fn read_response(
    items: &[SettleItem],
    response: v1::SettleResponse,
    was_retried: bool,
) -> Result<Vec<Settled>, Error> {
    let mut results = response.outcomes.iter().flat_map(|outcome| {
        let tokens = outcome.tokens.unwrap_or_default();
        (tokens.first..=tokens.last).map(move |token| (token, outcome))
    });
    let read = |item: &SettleItem| match results.next() {
        Some((token, outcome)) if token == item.token => Ok(item.read(outcome, was_retried)),
        _ => Err(Error::OutcomeUnknown { message: String::from("the response is for other deliveries") }),
    };
    items.iter().map(read).collect()
}

impl SettleItem {
    fn read(self, answer: &v1::SettleOutcome, was_retried: bool) -> Settled {
        let error = self.action.lease_over(self.token, was_retried);
        let outcome = match answer.result() {
            v1::SettleResult::Acked => SettleOutcome::Acked,
            v1::SettleResult::Nacked => SettleOutcome::Nacked,
            v1::SettleResult::Rejected => SettleOutcome::Rejected,
            v1::SettleResult::Extended => SettleOutcome::Extended { lease: self.extended_to(answer) },
            v1::SettleResult::LeaseOver | v1::SettleResult::Unspecified => match error.is_outcome_unknown() {
                true => SettleOutcome::OutcomeUnknown,
                false => SettleOutcome::LeaseOver,
            },
        };
        let is_done = answer.result() == self.action.expected_result();
        Settled { outcome, result: if is_done { Ok(()) } else { Err(error) } }
    }

    fn extended_to(self, answer: &v1::SettleOutcome) -> Duration {
        let until_deadline_ms = || answer.deadline_ms.saturating_sub(unix_ms(SystemTime::now()));
        Duration::from_millis(match self.action {
            Action::Extend { lease_ms } if lease_ms > 0 => lease_ms,
            _ => until_deadline_ms(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(item: SettleItem, result: v1::SettleResult, was_retried: bool) -> SettleOutcome {
        let tokens = Some(v1::TokenRange { first: item.token, last: item.token });
        let answer = v1::SettleOutcome { tokens, result: result.into(), deadline_ms: 0 };
        let response = v1::SettleResponse { outcomes: vec![answer], ..Default::default() };
        read_response(&[item], response, was_retried).unwrap()[0].outcome
    }

    #[test]
    fn after_a_lost_answer_the_end_of_a_lease_does_not_prove_that_nothing_was_settled() {
        let over = v1::SettleResult::LeaseOver;
        assert_eq!(read(SettleItem::ack(7), over, false), SettleOutcome::LeaseOver);
        assert_eq!(read(SettleItem::ack(7), over, true), SettleOutcome::OutcomeUnknown);
        assert_eq!(read(SettleItem::extend(7, None), over, true), SettleOutcome::LeaseOver);
        assert_eq!(read(SettleItem::ack(7), v1::SettleResult::Acked, true), SettleOutcome::Acked);
    }

    #[test]
    fn an_answer_about_other_deliveries_is_not_taken_for_an_outcome() {
        let tokens = Some(v1::TokenRange { first: 7, last: u64::MAX });
        let answer = v1::SettleOutcome { tokens, result: v1::SettleResult::Acked.into(), deadline_ms: 0 };
        let read = |tokens: &[u64]| {
            let items: Vec<SettleItem> = tokens.iter().map(|token| SettleItem::ack(*token)).collect();
            read_response(&items, v1::SettleResponse { outcomes: vec![answer], ..Default::default() }, false)
                .map(|all| all.len())
        };
        assert_eq!(read(&[7, 8]), Ok(2));
        assert!(read(&[7, 9]).unwrap_err().is_outcome_unknown());
        assert!(read(&[6]).unwrap_err().is_outcome_unknown());
    }
}
