//! A queue's declaration, and the native settings that are derived from it. Pure.

use std::time::Duration;

use phalanx_client::{Annotations, Extended, Overflow, Queue, QueueSettings};
use phalanx_gateway_amqp10_kit::rabbitmq::streams::parse_age;
use phalanx_levels::Feature;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::codec::SHORT_STRING_BYTES_MAX;
use crate::limits::EXPIRATION_MS_MAX;
use crate::topology::PolicyTarget;
use crate::topology::arguments::{self, Arguments, type_name};
use crate::topology::dead_letters::{transit_index, transit_queue};
use crate::topology::errors::{ObjectName, Result, precondition_failed};

pub(crate) const ANNOTATION: &str = "amqp";
/// The arguments that are checked, and that must be the same in every declaration.
const KNOWN_ARGUMENTS: [&str; 12] = [
    "x-expires",
    "x-message-ttl",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-max-length",
    "x-max-length-bytes",
    "x-max-priority",
    "x-overflow",
    "x-single-active-consumer",
    "x-delivery-limit",
    "x-phalanx-parts",
];
/// Returns after which a quorum queue gives a message up, unless it says otherwise.
const DELIVERY_LIMIT_DEFAULT: u64 = 20;
/// The quorum queues of RabbitMQ 4.2 have two priorities: normal below this one, and high.
const HIGH_PRIORITY_MIN: u8 = 5;
/// Quorum queues of RabbitMQ 4.2 deliver this many messages by priority, and then the oldest.
const PRIORITY_BURST: u64 = 2;

// The bounds of Phalanx's settings. RabbitMQ's queues have no limits by default.
pub(super) const LENGTH_MAX: u64 = 1_000_000_000;
pub(super) const BYTES_MAX: u64 = 64 << 40;
pub(super) const BODY_BYTES_MAX: u64 = 16 << 20;
/// The shortest `expires` below [`Feature::ShortExpiry`].
pub(in crate::topology) const OLDER_EXPIRES_MIN: Duration = Duration::from_secs(1);
pub(in crate::topology) const EXPIRES_MS_MAX: u64 = 365 * 86_400_000;
/// How long the consumers of a gateway that is away keep their messages. A change of leaders must fit.
pub(crate) const RESUME: Duration = Duration::from_secs(10);
/// Longest wait for the end of such a consumer. The cluster keeps that of a silent node for about a minute.
pub(super) const DETACHED_WAIT: Duration = Duration::from_secs(70);

/// The annotation of a queue that was declared through this gateway. Fields are only ever added.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DeclaredQueue {
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) is_quorum: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stream: bool,
    /// The session that has the queue exclusively.
    pub(crate) connection: Option<String>,
    pub(crate) arguments: Arguments,
    /// What the policies said when the settings were last set.
    pub(crate) policy: Arguments,
    /// The feature level at which it was written, if it has a key that earlier releases only stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) set_at_level: Option<u32>,
    /// Whether the queue is from version 0.1, and has not been given the settings of feature level 9 by
    /// release 0.2.0.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) dormant_timeout: bool,
}

impl DeclaredQueue {
    /// `None`: the queue was created through another protocol.
    pub(crate) fn of(queue: &Queue) -> Option<Self> {
        Self::in_annotations(&queue.annotations)
    }

    pub(crate) fn in_annotations(annotations: &Annotations) -> Option<Self> {
        serde_json::from_slice(annotations.get(ANNOTATION)?).ok()
    }

    pub(in crate::topology) fn annotate(&self, mut annotations: Annotations) -> Annotations {
        let value = serde_json::to_vec(self).expect("all keys are text");
        annotations.insert(ANNOTATION.to_owned(), value.into());
        annotations
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self.policy_target() {
            PolicyTarget::Stream => "stream",
            PolicyTarget::Queue { is_quorum: true } => "quorum",
            _ => "classic",
        }
    }

    pub(crate) fn policy_target(&self) -> PolicyTarget {
        if self.is_stream { PolicyTarget::Stream } else { PolicyTarget::Queue { is_quorum: self.is_quorum } }
    }

    pub(super) fn check_valid(&self, object: ObjectName<'_>) -> Result<()> {
        let invalid =
            |name: &str, why: &str| precondition_failed(format!("invalid arg '{name}' for {object}: {why}"));
        if let Some(value) = self.arguments.get("x-dead-letter-exchange").filter(|value| !value.is_string()) {
            let kind = type_name(value);
            return Err(precondition_failed(format!(
                "invalid type '{kind}' for arg 'x-dead-letter-exchange' in {object}"
            )));
        }
        for name in KNOWN_ARGUMENTS.into_iter().chain(["x-queue-type"]) {
            if let Some(value) = self.arguments.get(name) {
                check_argument(name.trim_start_matches("x-"), value).map_err(|why| invalid(name, &why))?;
            }
        }
        if self.arguments.contains_key("x-dead-letter-routing-key")
            && self.own_dead_letter_exchange().is_none()
        {
            return Err(invalid("x-dead-letter-routing-key", "routing_key_but_no_dlx_defined"));
        }
        let transient = [
            ("auto-delete", self.auto_delete),
            ("exclusive-owner", self.connection.is_some()),
            ("non-durable", !self.durable),
        ];
        match transient.into_iter().find(|(_, is_set)| (self.is_quorum || self.is_stream) && *is_set) {
            Some((property, _)) => {
                Err(precondition_failed(format!("invalid property '{property}' for {object}")))
            }
            None => Ok(()),
        }
    }

    pub(super) fn check_equivalent(&self, object: ObjectName<'_>, current: &Self) -> Result<()> {
        if self.connection.is_none() {
            object.check_same("durable", self.durable, current.durable)?;
        }
        object.check_same("auto_delete", self.auto_delete, current.auto_delete)?;
        arguments::check_same(object, &KNOWN_ARGUMENTS, &self.arguments, &current.arguments)?;
        if self.is_stream {
            let names = ["x-max-age", "x-stream-max-segment-size-bytes"];
            arguments::check_same(object, &names, &self.arguments, &current.arguments)?;
        }
        object.check_same("x-queue-type", self.type_name(), current.type_name())
    }

    /// The settings of a new queue, with `x-max-length` as its `length_max`.
    pub(in crate::topology) fn settings(&self, name: &str) -> QueueSettings {
        let single_active = self
            .arguments
            .get("x-single-active-consumer")
            .is_some_and(|value| value == true || value == "true");
        self.with_limits(
            name,
            QueueSettings {
                resume: Some(RESUME),
                auto_delete: self.auto_delete,
                single_active,
                ..QueueSettings::default()
            },
        )
    }

    /// Whether it ends with its connection or with its last consumer.
    pub(in crate::topology) fn is_temporary(&self) -> bool {
        self.auto_delete || self.connection.is_some()
    }

    /// Replaces those of the settings that policies can change.
    fn with_limits(&self, name: &str, settings: QueueSettings) -> QueueSettings {
        let dead_letter = self.dead_letter_exchange().map(|_| transit_queue(transit_index(name)));
        let length = self.limit("max-length");
        let bytes = self.limit("max-length-bytes");
        let drops_head =
            length.or(bytes).is_some() && self.text("overflow").is_none_or(|mode| mode == "drop-head");
        let bytes_max = bytes.unwrap_or(BYTES_MAX).clamp(1, BYTES_MAX);
        let expires_ms = self.limit("expires").filter(|expires_ms| *expires_ms <= EXPIRES_MS_MAX);
        QueueSettings {
            length_max: Some(length.unwrap_or(LENGTH_MAX).clamp(1, LENGTH_MAX)),
            bytes_max: Some(bytes_max),
            body_bytes_max: Some(bytes_max.min(BODY_BYTES_MAX)),
            ttl: self.limit("message-ttl").map(Duration::from_millis),
            expires: expires_ms.map(|expires_ms| Duration::from_millis(expires_ms.max(1))),
            max_deliveries: Some(
                self.delivery_limit()
                    .and_then(|limit| u32::try_from(limit).ok()?.checked_add(1))
                    .unwrap_or(u32::MAX),
            ),
            overflow: match (drops_head, &dead_letter) {
                (false, _) => Overflow::Reject,
                (true, None) => Overflow::DropOldest,
                (true, Some(_)) => Overflow::DeadLetterOldest,
            },
            dead_letter,
            ..settings
        }
    }

    /// The priority that a message has in this queue.
    pub(super) fn priority(&self, wanted: u8) -> u8 {
        match self.limit("max-priority") {
            Some(max) => wanted.min(u8::try_from(max).unwrap_or(u8::MAX)),
            None => u8::from(self.is_quorum && wanted >= HIGH_PRIORITY_MIN),
        }
    }

    /// Adds the settings of feature level 9 that give RabbitMQ's order and `basic.get`. Returns whether any
    /// was missing.
    pub(in crate::topology) fn add_delivery_settings(&self, settings: &mut Extended<QueueSettings>) -> bool {
        let before = settings.extra.clone();
        if self.is_quorum && self.limit("max-priority").is_none() {
            settings.extra.priority_burst.get_or_insert(PRIORITY_BURST);
        }
        settings.extra.shared_receives |= !(self.is_quorum && settings.single_active);
        settings.extra != before
    }

    /// Adds the settings of feature level 10 for length limits of 0, which otherwise count as 1. Returns
    /// whether any was missing. `marked` is what the policies say that were written at that level.
    pub(in crate::topology) fn add_zero_limits(
        &self,
        marked: &Arguments,
        settings: &mut Extended<QueueSettings>,
    ) -> bool {
        // A quorum queue of RabbitMQ takes one message before it rejects. The consumers of parts ask for a
        // message only when one waits.
        if (self.is_quorum && settings.overflow == Overflow::Reject) || self.parts().is_some() {
            return false;
        }
        let before = settings.extra.clone();
        settings.extra.ready_max_zero |= self.has_zero_limit("max-length", marked);
        settings.extra.ready_bytes_max_zero |= self.has_zero_limit("max-length-bytes", marked);
        settings.extra != before
    }

    pub(in crate::topology) fn has_zero_limit(&self, key: &str, marked: &Arguments) -> bool {
        let own = self
            .arguments
            .get(&format!("x-{key}"))
            .filter(|_| self.set_at_level >= Some(Feature::ZeroReadyLimits.level()));
        own.into_iter().chain(marked.get(key)).any(|value| value.as_u64() == Some(0))
    }

    pub(super) fn parts(&self) -> Option<u32> {
        self.arguments.get("x-phalanx-parts")?.as_u64()?.try_into().ok()
    }

    /// The dead-letter exchange that the declaration itself names.
    pub(in crate::topology) fn own_dead_letter_exchange(&self) -> Option<&str> {
        arguments::text(&self.arguments, "x-dead-letter-exchange")
    }

    pub(crate) fn dead_letter_exchange(&self) -> Option<&str> {
        self.text("dead-letter-exchange")
    }

    pub(crate) fn dead_letter_key(&self) -> Option<&str> {
        match self.own_dead_letter_exchange() {
            Some(_) => self.text("dead-letter-routing-key"),
            None => arguments::text(&self.policy, "dead-letter-routing-key"),
        }
    }

    /// Whether dead letters wait until they have a target. With `drop-head`, RabbitMQ ignores the strategy.
    pub(super) fn is_at_least_once(&self) -> bool {
        self.is_quorum
            && self.text("dead-letter-strategy") == Some("at-least-once")
            && self.text("overflow") == Some("reject-publish")
    }

    pub(in crate::topology) fn dead_letters_refused(&self) -> bool {
        self.text("overflow") == Some("reject-publish-dlx")
    }

    /// A negative limit means none.
    fn delivery_limit(&self) -> Option<u64> {
        let is_set = self.values("delivery-limit").next().is_some();
        if is_set { self.limit("delivery-limit") } else { Some(DELIVERY_LIMIT_DEFAULT) }
            .filter(|_| self.is_quorum)
    }

    /// Returns a limit. If both an argument and a policy set it, the lower value applies.
    pub(in crate::topology) fn limit(&self, key: &str) -> Option<u64> {
        self.values(key).filter_map(Value::as_u64).min()
    }

    /// An argument takes precedence over a policy.
    fn text(&self, key: &str) -> Option<&str> {
        self.values(key).find_map(Value::as_str)
    }

    pub(in crate::topology) fn values<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.arguments.get(&format!("x-{key}")).into_iter().chain(self.policy.get(key))
    }
}

/// Checks a value of a policy, or of the argument with `x-` before this key. The error has RabbitMQ's words.
pub(in crate::topology) fn check_argument(key: &str, value: &Value) -> Result<(), String> {
    if key == "max-age" {
        return value.as_str().and_then(parse_age).map(drop).ok_or_else(|| "invalid_max_age".to_owned());
    }
    let is_integer = key.starts_with("max-")
        || matches!(key, "delayed-retry-min" | "delayed-retry-max")
        || matches!(key, "expires" | "message-ttl" | "delivery-limit" | "consumer-timeout" | "phalanx-parts");
    if is_integer {
        let number =
            value.as_i64().ok_or_else(|| format!("\"expected integer, got {}\"", type_name(value)))?;
        let fault = match (key, number) {
            ("delivery-limit", _) => return Ok(()),
            (_, ..0) => "value_negative",
            ("expires" | "phalanx-parts" | "delayed-retry-min" | "delayed-retry-max", 0) => "value_zero",
            ("max-priority", 256..) | ("phalanx-parts", 65..) => "max_value_exceeded",
            ("expires" | "message-ttl", _) if number.unsigned_abs() > EXPIRATION_MS_MAX => "value_too_large",
            _ => return Ok(()),
        };
        return Err(format!("{{{fault},{number}}}"));
    }
    match (key, value.as_str()) {
        ("single-active-consumer", text) if value.is_boolean() || matches!(text, Some("true" | "false")) => {
            Ok(())
        }
        ("single-active-consumer", _) | (_, None) => {
            Err(format!("{{unacceptable_type,{}}}", type_name(value)))
        }
        ("overflow", Some("drop-head" | "reject-publish" | "reject-publish-dlx"))
        | ("dead-letter-strategy", Some("at-most-once" | "at-least-once"))
        | ("delayed-retry-type", Some("disabled" | "all" | "failed" | "returned"))
        | ("queue-type", Some("classic" | "quorum" | "stream" | "undefined")) => Ok(()),
        ("dead-letter-strategy", _) => Err("invalid_dlx_strategy".to_owned()),
        ("delayed-retry-type", _) => Err("invalid_delayed_retry_type".to_owned()),
        ("overflow", _) => Err("invalid_overflow".to_owned()),
        ("queue-type", Some(kind)) => Err(format!("\"unsupported queue type '{kind}'\"")),
        (_, Some(text)) if text.len() > SHORT_STRING_BYTES_MAX => {
            Err(format!("longer than {SHORT_STRING_BYTES_MAX} bytes"))
        }
        _ => Ok(()),
    }
}
