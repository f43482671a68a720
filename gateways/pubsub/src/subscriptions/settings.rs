//! Maps the fields of a subscription to and from engine settings.
//!
//! The settings are authoritative, since an operator may change them. A field reads back as it was written
//! for as long as it still maps to the current setting.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_client::{Annotations, Backoff, DeadLetterReason, Extended, Growth, SubscriptionSettings};
use tonic::Status;

use super::check::{MUTABLE, RETENTION_DEFAULT};
use crate::names::TopicName;
use crate::resource::annotations::Annotated as _;
use crate::resource::mask::Mask;
use crate::resource::values::{DAY, to_api, to_setting};
use crate::{State, api, filter};

/// The engine's longest. A subscription that asks for more never expires.
const EXPIRES_MAX: Duration = DAY.saturating_mul(365);
/// The engine's shortest.
const BACKOFF_MIN: Duration = Duration::from_millis(1);
/// A returned message keeps its place. If nothing delayed or removed it, one that always fails would keep a
/// subscriber with a small window from all others. From feature level 10 on, subscribers put it behind the
/// others instead, and this applies only to native consumers.
const FALLBACK_BACKOFF: Backoff = Backoff {
    delay: BACKOFF_MIN,
    growth: Growth::Exponential,
    max: Some(Duration::from_mins(1)),
    jitter_percent: 0,
};
/// Clients retry an exactly-once acknowledgement for this long, so its result must be remembered.
const EXACTLY_ONCE_RESUME: Duration = Duration::from_mins(10);

/// Returns the settings of a new subscription. `filter` is the translation of its Pub/Sub filter.
pub(super) fn new(
    resource: &api::Subscription,
    filter: String,
) -> Result<Extended<SubscriptionSettings>, Status> {
    let mut settings = Extended::<SubscriptionSettings>::default();
    settings.filter = if resource.detached { filter::NOTHING.to_owned() } else { filter };
    settings.extra.ignore_groups = !resource.enable_message_ordering;
    apply(resource, &Mask::of(MUTABLE), &mut settings)?;
    Ok(settings)
}

/// Sets what follows from the fields that the mask names. Other settings stay as an operator left them.
pub(super) fn apply(
    resource: &api::Subscription,
    mask: &Mask,
    settings: &mut Extended<SubscriptionSettings>,
) -> Result<(), Status> {
    if mask.has("ack_deadline_seconds") {
        settings.lease = Some(Duration::from_secs(resource.ack_deadline_seconds.unsigned_abs().into()));
    }
    if mask.has("message_retention_duration") {
        settings.ttl = ttl(resource);
        settings.extra.ttl_retroactive = true;
    }
    if mask.has("expiration_policy") || mask.has("message_retention_duration") {
        settings.expires = expires(resource);
    }
    let has_own_backoff = settings.backoff.is_some_and(|backoff| backoff != FALLBACK_BACKOFF);
    if mask.has("retry_policy") || (mask.has("dead_letter_policy") && !has_own_backoff) {
        settings.backoff = backoff(resource);
        settings.extra.backoff_on_expiry = settings.backoff.is_some();
    }
    if mask.has("enable_exactly_once_delivery") {
        settings.resume = resource.enable_exactly_once_delivery.then_some(EXACTLY_ONCE_RESUME);
    }
    if mask.has("dead_letter_policy") {
        let policy = resource.dead_letter_policy.as_ref();
        let topic = policy.map(|policy| TopicName::parse(&policy.dead_letter_topic)).transpose()?;
        settings.dead_letter = topic.map(|topic| topic.id);
        // Messages that outlive their retention are dropped.
        settings.dead_letter_on = policy.map(|_| DeadLetterReason::MaxDeliveries).into_iter().collect();
        // The engine's default would park a message, where no client of Pub/Sub finds it.
        settings.max_deliveries =
            Some(policy.map_or(u32::MAX, |policy| policy.max_delivery_attempts.unsigned_abs()));
        settings.count_all_deliveries = true;
    }
    Ok(())
}

/// Keeps the fields that the settings do not say exactly.
pub(crate) fn store(resource: &api::Subscription, annotations: &mut Annotations) -> Result<(), Status> {
    let kept = api::Subscription {
        name: String::new(),
        topic: String::new(),
        ack_deadline_seconds: 0,
        enable_message_ordering: false,
        dead_letter_policy: None,
        detached: false,
        state: 0,
        analytics_hub_subscription_info: None,
        tags: BTreeMap::new(),
        ..resource.clone()
    };
    kept.store(annotations)
}

/// All fields but `name` and `topic`.
pub(crate) fn load(
    state: &State,
    row: &Extended<phalanx_client::Subscription>,
) -> Result<api::Subscription, Status> {
    let settings = &row.base.settings;
    let lease_seconds = settings.lease.unwrap_or_default().as_millis().div_ceil(1000);
    let dead_letter_policy = settings.dead_letter.as_ref().map(|topic| api::DeadLetterPolicy {
        dead_letter_topic: TopicName::new(state.settings.project(&row.namespace), topic).to_string(),
        max_delivery_attempts: settings.max_deliveries.unwrap_or_default().try_into().unwrap_or(i32::MAX),
    });
    let mut resource = api::Subscription {
        ack_deadline_seconds: lease_seconds.try_into().unwrap_or(i32::MAX),
        enable_message_ordering: !row.extra.ignore_groups,
        dead_letter_policy,
        detached: settings.filter == filter::NOTHING,
        state: api::subscription::State::Active.into(),
        ..api::Subscription::load(&row.annotations)?
    };
    resource.push_config.get_or_insert_default();
    if ttl(&resource) != settings.ttl {
        resource.message_retention_duration = settings.ttl.and_then(to_api);
    }
    if expires(&resource) != settings.expires || resource.expiration_policy.is_none() {
        resource.expiration_policy = Some(api::ExpirationPolicy { ttl: settings.expires.and_then(to_api) });
    }
    if backoff(&resource) != settings.backoff {
        resource.retry_policy = settings.backoff.map(|backoff| api::RetryPolicy {
            minimum_backoff: to_api(backoff.delay),
            maximum_backoff: backoff.max.and_then(to_api),
        });
    }
    if resource.filter.trim().is_empty() != settings.filter.is_empty() && !resource.detached {
        resource.filter.clone_from(&settings.filter);
    }
    Ok(resource)
}

/// How long the topic must keep its log for this subscription.
pub(crate) fn acked_retention(resource: &api::Subscription) -> Option<Duration> {
    let duration = to_setting(resource.message_retention_duration).unwrap_or(RETENTION_DEFAULT);
    (resource.retain_acked_messages && !resource.detached).then_some(duration)
}

pub(crate) fn ttl(resource: &api::Subscription) -> Option<Duration> {
    let own = to_setting(resource.message_retention_duration)?;
    Some(own.max(to_setting(resource.topic_message_retention_duration).unwrap_or_default()))
}

/// Pub/Sub refuses a policy that is shorter than the retention, because the backlog would go early. Releases
/// have accepted it, so here the subscription stays for as long as its messages.
fn expires(resource: &api::Subscription) -> Option<Duration> {
    let asked = to_setting(resource.expiration_policy?.ttl).filter(|ttl| !ttl.is_zero())?;
    let retention = to_setting(resource.message_retention_duration).unwrap_or_default();
    Some(asked.max(retention)).filter(|ttl| *ttl <= EXPIRES_MAX)
}

/// Whether it asks neither for a back-off nor for dead letters.
pub(crate) fn has_no_policy(resource: &api::Subscription) -> bool {
    resource.dead_letter_policy.is_none() && resource.retry_policy.and_then(backoff_of_policy).is_none()
}

fn backoff(resource: &api::Subscription) -> Option<Backoff> {
    let fallback = resource.dead_letter_policy.is_none().then_some(FALLBACK_BACKOFF);
    resource.retry_policy.and_then(backoff_of_policy).or(fallback)
}

fn backoff_of_policy(policy: api::RetryPolicy) -> Option<Backoff> {
    let longest = to_setting(policy.maximum_backoff).filter(|longest| !longest.is_zero())?;
    Some(Backoff::exponential(to_setting(policy.minimum_backoff)?.max(BACKOFF_MIN)).max(longest))
}
