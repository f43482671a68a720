//! Queues and subscriptions in the files of `phalanx apply`.

use std::time::Duration;

use phalanx_client::{Queue, QueueSettings, Subscription, SubscriptionSettings};
use phalanx_values::backoff::BackoffArg;
use phalanx_values::dead_letter_reasons::ReasonsArg;
use phalanx_values::overflow::WhenFull;
use phalanx_values::units::{DurationArg, SizeArg, or_any, or_default, or_never, or_none, unless_zero};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::annotations::DeclaredAnnotations;
use crate::settings::{shared_with_queues, subscription_settings};

// The cluster reports effective values, and files leave out defaults. These are the defaults of admin.proto.
// A test against a real cluster checks that they still hold
// (`a_file_declares_queues_and_an_export_declares_them_again`).
const LEASE_DEFAULT: DurationArg = DurationArg(30_000);
pub(super) const LENGTH_DEFAULT: u64 = 10_000_000;
pub(super) const BYTES_DEFAULT: SizeArg = SizeArg(8 << 30);
pub(super) const DEDUP_WINDOW_DEFAULT: DurationArg = DurationArg(300_000);
const RESUME_DEFAULT: DurationArg = DurationArg(10_000);
const RESUME_SINGLE_DEFAULT: DurationArg = DurationArg(1_000);
const DELIVERIES_DEFAULT: u32 = 20;
pub(super) const BODY_BYTES_DEFAULT: SizeArg = SizeArg(1 << 20);

/// Default of `resume`.
fn resume_default(single_active: bool) -> DurationArg {
    if single_active { RESUME_SINGLE_DEFAULT } else { RESUME_DEFAULT }
}

/// A queue or a subscription as a file declares it. `phalanx queue create --help` and `phalanx subscription
/// create --help` explain the settings. `phalanx export` prints them in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredQueue {
    /// Name of the queue, or of the subscription within its topic.
    pub name: String,
    /// Only for subscriptions: pattern that routing keys must match; empty: any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pattern: String,
    /// Only for subscriptions: condition on headers; empty: any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub filter: String,
    /// How long a consumer has to acknowledge a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<DurationArg>,
    /// All messages are delivered in order. Fixed at creation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// Only for queues: most messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub length_max: Option<u64>,
    /// Only for queues: most bytes that the bodies may take.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<SizeArg>,
    /// Only for queues: how long a deduplication id suppresses further messages with the same id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup_window: Option<DurationArg>,
    /// How long a consumer keeps its messages after it has lost its connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume: Option<DurationArg>,
    /// Only for queues: largest message body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body_bytes_max: Option<SizeArg>,
    /// Only for subscriptions: of the waiting messages, the newest of each ordering key is kept. Fixed at
    /// creation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub latest_only: bool,
    /// Deleted after this time without a consumer and a receive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<DurationArg>,
    /// Allows one consumer at a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// Deleted when its last consumer has closed, or has not reconnected in time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_delete: bool,
    /// Delay of messages that are sent without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<DurationArg>,
    /// Later messages of an ordering group overtake one that was delayed when it was sent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub group_delay_skip: bool,
    /// Messages expire after waiting this long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<DurationArg>,
    /// Delay of messages that a consumer returns without naming one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff: Option<BackoffArg>,
    /// Most deliveries of a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_deliveries: Option<u32>,
    /// A message that has used up its deliveries blocks its ordering group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exhausted_block: bool,
    /// Every lease that runs out or is lost counts as a delivery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub count_all_deliveries: bool,
    /// Queue or topic for messages that were rejected, have expired, or have used up their deliveries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<String>,
    /// The reasons for which messages go there; empty: all.
    #[serde(default, skip_serializing_if = "ReasonsArg::is_default")]
    pub dead_letter_on: ReasonsArg,
    /// One consumer at a time gets the messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub single_active: bool,
    /// Only for queues: header over whose values messages are delivered round robin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fair_by: Option<String>,
    /// Only for queues: what happens when the queue is full.
    #[serde(default, skip_serializing_if = "WhenFull::is_default")]
    pub overflow: WhenFull,
    /// What programs keep with it. Left out: whatever it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<DeclaredAnnotations>,
}

impl DeclaredQueue {
    /// Converts a queue of the cluster. Settings that come from policies are left out, so that a file does
    /// not change them.
    pub fn of(queue: &Queue) -> Self {
        let own = Self::from_settings(&queue.settings);
        let of_policies = |name: &str| {
            queue.policies.iter().any(|policy| Self::explicit_settings(&policy.settings).contains_key(name))
        };
        let annotations = DeclaredAnnotations::of(&queue.annotations);
        let own = Self { name: queue.name.clone(), annotations, ..own.without_defaults() };
        if queue.policies.is_empty() { own } else { own.retain_settings(|name| !of_policies(name)) }
    }

    /// Converts a subscription of the cluster.
    pub fn of_subscription(subscription: &Subscription) -> Self {
        Self {
            name: subscription.name.clone(),
            annotations: DeclaredAnnotations::of(&subscription.annotations),
            ..Self::from_subscription_settings(&subscription.settings)
        }
        .without_defaults()
    }

    /// Settings that are set, by name, in the form of a file.
    pub fn explicit_settings(settings: &QueueSettings) -> Map<String, Value> {
        let Ok(Value::Object(mut said)) = serde_json::to_value(Self::from_settings(settings)) else {
            return Map::new();
        };
        said.remove("name");
        said
    }

    /// Keeps only the settings whose names `keeps` accepts.
    fn retain_settings(self, keeps: impl Fn(&str) -> bool) -> Self {
        let Ok(Value::Object(mut said)) = serde_json::to_value(&self) else { return self };
        said.retain(|name, _| name == "name" || keeps(name));
        serde_json::from_value(Value::Object(said)).unwrap_or(self)
    }

    /// The declaration of a subscription with these settings, without a name.
    pub fn from_subscription_settings(settings: &SubscriptionSettings) -> Self {
        Self {
            pattern: settings.pattern.clone(),
            filter: settings.filter.clone(),
            latest_only: settings.latest_only,
            ..Self::from_settings(&shared_with_queues(settings))
        }
    }

    /// The declaration of a queue with these settings, without a name.
    pub fn from_settings(settings: &QueueSettings) -> Self {
        let span = |duration: Option<Duration>| duration.map(DurationArg::from);
        Self {
            name: String::new(),
            pattern: String::new(),
            filter: String::new(),
            lease: span(settings.lease),
            strict: settings.strict,
            length_max: settings.length_max,
            bytes_max: settings.bytes_max.map(SizeArg),
            dedup_window: span(settings.dedup_window),
            resume: span(settings.resume),
            body_bytes_max: settings.body_bytes_max.map(SizeArg),
            latest_only: false,
            expires: span(settings.expires),
            exclusive: settings.exclusive,
            auto_delete: settings.auto_delete,
            delay: span(settings.delay),
            group_delay_skip: settings.group_delay_skip,
            ttl: span(settings.ttl),
            backoff: settings.backoff.map(BackoffArg),
            max_deliveries: settings.max_deliveries,
            exhausted_block: settings.exhausted_block,
            count_all_deliveries: settings.count_all_deliveries,
            dead_letter: settings.dead_letter.clone(),
            dead_letter_on: ReasonsArg(settings.dead_letter_on.clone()),
            single_active: settings.single_active,
            fair_by: settings.fair_by.clone(),
            overflow: settings.overflow.into(),
            annotations: None,
        }
    }

    /// Removes settings that have their default value.
    pub fn without_defaults(self) -> Self {
        Self {
            lease: self.lease.filter(|value| *value != LEASE_DEFAULT),
            length_max: self.length_max.filter(|value| *value != LENGTH_DEFAULT),
            bytes_max: self.bytes_max.filter(|value| *value != BYTES_DEFAULT),
            dedup_window: self.dedup_window.filter(|value| *value != DEDUP_WINDOW_DEFAULT),
            resume: self
                .resume
                .filter(|value| *value != resume_default(self.single_active && !self.auto_delete)),
            body_bytes_max: self.body_bytes_max.filter(|value| *value != BODY_BYTES_DEFAULT),
            expires: self.expires.filter(|value| value.0 != 0),
            delay: self.delay.filter(|value| value.0 != 0),
            ttl: self.ttl.filter(|value| value.0 != 0),
            max_deliveries: self.max_deliveries.filter(|value| *value != DELIVERIES_DEFAULT),
            dead_letter: self.dead_letter.filter(|name| !name.is_empty()),
            fair_by: self.fair_by.filter(|header| !header.is_empty()),
            ..self
        }
    }

    /// Converts a subscription to the settings of the client library.
    pub fn subscription_settings(&self) -> SubscriptionSettings {
        subscription_settings(&self.settings(), self.pattern.clone(), self.filter.clone(), self.latest_only)
    }

    /// Converts a queue to the settings of the client library.
    pub fn settings(&self) -> QueueSettings {
        let duration = |span: Option<DurationArg>| span.map(Duration::from);
        QueueSettings {
            lease: duration(self.lease),
            strict: self.strict,
            length_max: self.length_max,
            bytes_max: self.bytes_max.map(|size| size.0),
            dedup_window: duration(self.dedup_window),
            resume: duration(self.resume),
            body_bytes_max: self.body_bytes_max.map(|size| size.0),
            expires: unless_zero(self.expires),
            exclusive: self.exclusive,
            auto_delete: self.auto_delete,
            delay: unless_zero(self.delay),
            group_delay_skip: self.group_delay_skip,
            ttl: unless_zero(self.ttl),
            backoff: self.backoff.map(|BackoffArg(backoff)| backoff),
            max_deliveries: self.max_deliveries,
            exhausted_block: self.exhausted_block,
            count_all_deliveries: self.count_all_deliveries,
            dead_letter: self.dead_letter.clone(),
            dead_letter_on: self.dead_letter_on.0.clone(),
            single_active: self.single_active,
            fair_by: self.fair_by.clone(),
            overflow: self.overflow.into(),
        }
    }

    /// All settings as text, to compare and to print.
    pub fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("pattern", or_any(&self.pattern)),
            ("filter", or_any(&self.filter)),
            ("lease", or_default(self.lease, LEASE_DEFAULT)),
            ("strict", self.strict.to_string()),
            ("length_max", or_default(self.length_max, LENGTH_DEFAULT)),
            ("bytes_max", or_default(self.bytes_max, BYTES_DEFAULT)),
            ("dedup_window", or_default(self.dedup_window, DEDUP_WINDOW_DEFAULT)),
            ("resume", or_default(self.resume, resume_default(self.single_active && !self.auto_delete))),
            ("body_bytes_max", or_default(self.body_bytes_max, BODY_BYTES_DEFAULT)),
            ("latest_only", self.latest_only.to_string()),
            ("expires", or_never(self.expires)),
            ("exclusive", self.exclusive.to_string()),
            ("auto_delete", self.auto_delete.to_string()),
            ("delay", or_none(self.delay)),
            ("group_delay_skip", self.group_delay_skip.to_string()),
            ("ttl", or_none(self.ttl)),
            ("backoff", or_none(self.backoff)),
            ("max_deliveries", or_default(self.max_deliveries, DELIVERIES_DEFAULT)),
            ("exhausted_block", self.exhausted_block.to_string()),
            ("count_all_deliveries", self.count_all_deliveries.to_string()),
            ("dead_letter", or_none(self.dead_letter.as_ref())),
            ("dead_letter_on", self.dead_letter_on.to_string()),
            ("single_active", self.single_active.to_string()),
            ("fair_by", or_none(self.fair_by.as_ref())),
            ("overflow", self.overflow.to_string()),
        ]
    }
}
