//! What happens to waiting messages when their subscription is changed or deleted.
//!
//! In AWS they would already be in the queue, so the call first waits for the relay. Messages that are still
//! waiting afterwards are delivered later, as if the call had not been made.

use std::slice;
use std::time::Duration;

use futures::future::try_join_all;
use phalanx_client::{Error, Peek, SubscriptionStart, TopicName};
use phalanx_levels::Feature;
use tokio::time::{Instant, sleep, timeout};

use super::store::{CALLS_MAX, RELAY_RESUME, Store, backlog_settings, key};
use super::{Protocol, Subscription};
use crate::call::Call;
use crate::declarations;
use crate::sns::AttributeTexts;
use crate::wire::errors::{ApiError, SERVICE_UNAVAILABLE};

/// Longest wait for a backlog: enough for a takeover.
pub(in crate::sns) const RELAY_WAIT: Duration = Duration::from_secs(15);
/// Longest wait for a backlog below [`Feature::KeptBacklogs`], while a queue accepts messages. SDKs wait a
/// minute for a response.
const DRAIN_WAIT: Duration = Duration::from_secs(45);
pub(in crate::sns) const DRAIN_POLL: Duration = Duration::from_millis(20);
/// How often a relay looks whether the backlog of an ended subscription is delivered.
const ENDED_POLL: Duration = Duration::from_secs(2);

impl Store {
    /// Stores a change that must not apply to the messages before it.
    pub(super) async fn change(
        &self,
        call: &Call,
        old: &Subscription,
        mut changed: Subscription,
    ) -> Result<(), ApiError> {
        if self.wait_for_relays(call, slice::from_ref(old)).await?.is_empty() {
            changed.earlier.clear();
        } else {
            let next_sequence = self.0.admin().topic_info(&old.topic).await?.next_sequence;
            changed.remember_attributes(old, next_sequence);
            // A busy endpoint's backlog is never empty, so each change forgets what no message needs.
            let first = Peek { max_messages: 1, body_bytes_max: Some(0), ..Peek::default() };
            let page = self.0.admin().peek(&old.backlog(), first).await?;
            let oldest = page.messages.first().map(|message| message.sequence).or(page.next_sequence);
            changed.earlier.retain(|earlier| oldest.is_some_and(|sequence| sequence < earlier.before));
            if !changed.earlier.is_empty() && !changed.fits_record() {
                return Err(SERVICE_UNAVAILABLE.with("Earlier messages are still being delivered."));
            }
        }
        Ok(self.update(&changed).await?)
    }

    pub(super) async fn end(&self, call: &Call, subscription: Subscription) -> Result<(), ApiError> {
        if self.wait_for_relays(call, slice::from_ref(&subscription)).await?.is_empty() {
            return Ok(self.delete(&subscription).await?);
        }
        let ended = Subscription { is_ended: true, ..subscription };
        Ok(self.put_ended(&ended, Some(0)).await?)
    }

    /// Ends a subscription whose topic or binding is about to be deleted, and gives it a copy of its backlog.
    /// What is delivered during these calls is delivered again, unless a deduplication id prevents that.
    pub(in crate::sns) async fn end_with_topic(
        &self,
        subscription: Subscription,
        topic_attributes: AttributeTexts,
    ) -> Result<(), Error> {
        let Some(ended) = self.copy_backlog(subscription, topic_attributes).await? else { return Ok(()) };
        self.put_ended(&ended, None).await
    }

    /// Returns the ended subscription that has the copy, or `None` if the backlog is gone.
    pub(in crate::sns) async fn copy_backlog(
        &self,
        subscription: Subscription,
        topic_attributes: AttributeTexts,
    ) -> Result<Option<Subscription>, Error> {
        let start = SubscriptionStart::BacklogOf(subscription.backlog());
        let topic = TopicName::new("", subscription.topic.clone());
        let ended = Subscription { is_ended: true, deleted_topic: Some(topic_attributes), ..subscription };
        // A filter would apply to the copied messages.
        let (settings, annotations) = backlog_settings(&ended, "");
        let (_, name) = ended.backlog_parts();
        let admin = self.0.admin().declaring(declarations::last_backlog());
        match admin.create_standalone_subscription(&name, &topic, settings.into(), start, annotations).await {
            Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(Some(ended)),
            Err(error) if error.is_queue_missing() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes what the record of an ended subscription replaces. Relays do it too, for calls that broke off.
    pub(in crate::sns) async fn remove_replaced(&self, ended: &Subscription) -> Result<(), Error> {
        if ended.is_binding {
            return Box::pin(self.delete_binding_of(ended)).await;
        }
        if ended.deleted_topic.is_some() {
            self.delete_backlog(&Subscription { deleted_topic: None, ..ended.clone() }).await?;
        }
        match self.get_record(&ended.topic, &ended.id).await? {
            Some(live) if live.id == ended.id => self.delete_record(&live).await,
            _ => Ok(()),
        }
    }

    /// Whether an earlier subscription of the same topic and endpoint still has messages.
    pub(in crate::sns) async fn has_predecessor(&self, own: &Subscription) -> Result<bool, Error> {
        for other in self.records_with_prefix(&key(&own.topic, &own.id)).await? {
            if !other.is_ended || (own.is_ended && other.created_ms >= own.created_ms) {
                continue;
            }
            // If the record has changed, its backlog may just have been replaced by a copy.
            if self.has_backlog(&other).await?
                || self.read(&other.key()).await?.is_some_and(|newest| newest.version != other.version)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Parked messages do not count, because SNS would have dropped them.
    pub(in crate::sns) async fn is_delivered(&self, subscription: &Subscription) -> Result<bool, Error> {
        let info = self.0.admin().queue_info(&subscription.backlog()).await?;
        Ok(info.ready + info.leased == 0)
    }

    pub(in crate::sns) async fn until_delivered(&self, subscription: &Subscription) {
        while !self.is_delivered(subscription).await.unwrap_or(false) {
            sleep(ENDED_POLL).await;
        }
    }

    /// Waits until what was published before has been relayed. Returns those whose backlogs must be kept.
    pub(in crate::sns) async fn wait_for_relays(
        &self,
        call: &Call,
        subscriptions: &[Subscription],
    ) -> Result<Vec<Subscription>, ApiError> {
        let can_keep = call.state.features.has(Feature::KeptBacklogs);
        let deadline = Instant::now() + RELAY_WAIT;
        let all = async {
            let mut lagging = Vec::new();
            for some in subscriptions.chunks(CALLS_MAX) {
                let relayed =
                    try_join_all(some.iter().map(|one| self.wait_for_relay(one, deadline, can_keep))).await?;
                for (one, _) in some.iter().zip(relayed).filter(|(_, is_relayed)| !is_relayed) {
                    if can_keep {
                        lagging.push(one.clone());
                    } else {
                        let backlog = one.backlog();
                        tracing::warn!(
                            backlog,
                            "a subscription of SNS is changed or deleted while messages wait in it"
                        );
                    }
                }
            }
            Ok::<_, ApiError>(lagging)
        };
        timeout(DRAIN_WAIT, all)
            .await
            .map_err(|_| SERVICE_UNAVAILABLE.with("Earlier messages are still being delivered."))?
    }

    /// Returns whether all earlier messages are known to have left the backlog.
    async fn wait_for_relay(
        &self,
        subscription: &Subscription,
        mut deadline: Instant,
        can_keep: bool,
    ) -> Result<bool, Error> {
        let backlog = subscription.backlog();
        let is_queue = subscription.protocol == Protocol::Sqs;
        let mut goal = u64::MAX;
        let mut acked_before = u64::MAX;
        if !can_keep {
            // Progress needs some time to show, also if the wait for others has used it all.
            deadline = deadline.max(Instant::now() + RELAY_RESUME);
        }
        loop {
            let info = match self.0.admin().queue_info(&backlog).await {
                Err(error) if error.is_queue_missing() => return Ok(true),
                info => info?,
            };
            // Retries may be an hour away.
            let retries = if is_queue { 0 } else { info.delayed };
            goal = goal.min(info.acked_total + info.leased + info.ready.saturating_sub(retries));
            if info.acked_total >= goal {
                // An endpoint may have taken later messages in place of earlier ones.
                return Ok(is_queue || info.ready + info.leased == 0);
            }
            if !can_keep && is_queue && info.acked_total > acked_before {
                deadline = Instant::now() + RELAY_WAIT;
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            acked_before = info.acked_total;
            sleep(DRAIN_POLL).await;
        }
    }

    async fn put_ended(&self, ended: &Subscription, if_version: Option<u64>) -> Result<(), Error> {
        match self.put(ended, if_version).await {
            // After a mismatch, another call has ended it.
            Ok(()) | Err(Error::VersionMismatch { .. }) => {}
            Err(error) => return Err(error),
        }
        let backlog = ended.backlog();
        tracing::warn!(
            namespace = self.0.namespace(),
            backlog,
            "a subscription of SNS has ended, and its backlog is still being delivered. Purge it to stop that"
        );
        self.remove_replaced(ended).await?;
        match self.update_filter(ended).await {
            Err(error) if error.is_queue_missing() => Ok(()),
            outcome => outcome,
        }
    }
}
