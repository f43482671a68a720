//! Attributes of queues.
//!
//! Some are settings of Phalanx. The others are kept with the queue, as they were set: tools such as
//! Terraform read back what they have written, and compare it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use phalanx_client::{Annotations, DeadLetterReason, QueueSettings};
use phalanx_gateway::SettingEffect::{self, AsInOriginal, Different, Irrelevant, Own};
use phalanx_levels::added_settings;

use super::parts::PARTS;
use super::redrive_policy::{AllowedSources, RedrivePolicy};
use super::store::StoredQueue;
use super::{Arn, name};
use crate::effect;
use crate::message::headers;
use crate::wire::errors::{ApiError, INVALID_ATTRIBUTE_NAME, INVALID_ATTRIBUTE_VALUE};
use crate::wire::input::invalid_value;
use crate::wire::json;

/// Begins the annotation of an attribute.
const ANNOTATION: &str = "sqs.attribute.";

/// Deliveries of a queue without a redrive policy: SQS never gives up.
const DELIVERIES_UNLIMITED: u32 = u32::MAX;
/// SQS drops messages whose retention is over. The reasons that it does not know are left to other clients.
const DEAD_LETTER_REASONS: [DeadLetterReason; 3] =
    [DeadLetterReason::Rejected, DeadLetterReason::MaxDeliveries, DeadLetterReason::Overflow];
/// How long a consumer of a FIFO queue is remembered: each receive is one, and there is room for 16,384.
const FIFO_RESUME: Duration = Duration::from_secs(2);
/// How long a consumer of a standard queue is remembered. Its receives share consumers, and each consumer
/// with messages in flight wakes the queue once in this time.
const STANDARD_RESUME: Duration = Duration::from_secs(60);
/// A visibility timeout of 0: the shortest lease.
const LEASE_MIN: Duration = Duration::from_millis(1);

const VISIBILITY_TIMEOUT_DEFAULT: u64 = 30;
const KEY_REUSE_DEFAULT: &str = "300";
const RETENTION_DEFAULT: u64 = 345_600;
const RETENTION_MAX: u64 = 1_209_600;
/// Largest message, bytes.
pub const MESSAGE_BYTES_MAX: u64 = 1024 * 1024;
/// Deliveries of a queue that was created without a limit.
const DELIVERIES_DEFAULT: u32 = 20;

/// What values an attribute takes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// A whole number within these bounds.
    Number(u64, u64),
    /// `true` or `false`.
    Flag,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// JSON; empty: none.
    Json,
    /// Any text; empty: none.
    Text,
    /// A computed attribute, which cannot be set.
    Computed,
}

/// Which queues have an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Of {
    All,
    Fifo,
}

pub(crate) const ATTRIBUTES: &[(&str, Of, Form, SettingEffect)] = &[
    ("VisibilityTimeout", Of::All, Form::Number(0, 43_200), AsInOriginal),
    ("DelaySeconds", Of::All, Form::Number(0, 900), AsInOriginal),
    (
        "MessageRetentionPeriod",
        Of::All,
        Form::Number(60, RETENTION_MAX),
        Different("it starts again in a dead-letter queue"),
    ),
    ("MaximumMessageSize", Of::All, Form::Number(1_024, MESSAGE_BYTES_MAX), AsInOriginal),
    ("ReceiveMessageWaitTimeSeconds", Of::All, Form::Number(0, 20), AsInOriginal),
    ("Policy", Of::All, Form::Json, effect::ACCESS_POLICY),
    ("RedrivePolicy", Of::All, Form::Json, AsInOriginal),
    ("RedriveAllowPolicy", Of::All, Form::Json, AsInOriginal),
    ("KmsMasterKeyId", Of::All, Form::Text, effect::ENCRYPTION),
    ("KmsDataKeyReusePeriodSeconds", Of::All, Form::Number(60, 86_400), effect::ENCRYPTION),
    ("SqsManagedSseEnabled", Of::All, Form::Flag, effect::ENCRYPTION),
    ("FifoQueue", Of::Fifo, Form::Flag, AsInOriginal),
    ("ContentBasedDeduplication", Of::Fifo, Form::Flag, AsInOriginal),
    ("DeduplicationScope", Of::Fifo, Form::Choice(&["queue", "messageGroup"]), AsInOriginal),
    (
        "FifoThroughputLimit",
        Of::Fifo,
        Form::Choice(&["perQueue", "perMessageGroupId"]),
        Irrelevant("there is no such quota"),
    ),
    (
        PARTS,
        Of::All,
        Form::Number(1, 64),
        Own("only in Phalanx: makes a [partitioned queue](../guide/partitioned-queues.md)"),
    ),
    ("ApproximateNumberOfMessages", Of::All, Form::Computed, AsInOriginal),
    ("ApproximateNumberOfMessagesNotVisible", Of::All, Form::Computed, AsInOriginal),
    ("ApproximateNumberOfMessagesDelayed", Of::All, Form::Computed, AsInOriginal),
    ("CreatedTimestamp", Of::All, Form::Computed, AsInOriginal),
    ("LastModifiedTimestamp", Of::All, Form::Computed, AsInOriginal),
    ("QueueArn", Of::All, Form::Computed, AsInOriginal),
];

/// Attributes with valid values.
pub type AttributeValues = BTreeMap<&'static str, String>;

/// Checks attributes that a client sets. Numbers and flags get the form in which they are read back.
///
/// # Errors
/// The text names the attribute that is wrong.
pub fn check(given: BTreeMap<String, String>, is_fifo: bool) -> Result<AttributeValues, ApiError> {
    let mut values = AttributeValues::new();
    for (name, value) in given {
        let (name, form) = find(&name, is_fifo, &value)?;
        let checked = check_value(form, &value).ok_or_else(|| {
            INVALID_ATTRIBUTE_VALUE.with(format!("Invalid value for the parameter {name}: {value:?}."))
        })?;
        values.insert(name, checked);
    }
    if let Some(text) = values.get("RedriveAllowPolicy") {
        AllowedSources::parse(text).map_err(|reason| invalid_value("RedriveAllowPolicy", text, reason))?;
    }
    if values.get("SqsManagedSseEnabled").is_some_and(|on| on == "true")
        && values.get("KmsMasterKeyId").is_some_and(|key| !key.is_empty())
    {
        return Err(INVALID_ATTRIBUTE_NAME.with(
            "You can use one type of server-side encryption (SSE) at one time. You can either enable KMS SSE \
             or SQS SSE.",
        ));
    }
    Ok(values)
}

fn find(name: &str, is_fifo: bool, value: &str) -> Result<(&'static str, Form), ApiError> {
    let unknown = || INVALID_ATTRIBUTE_NAME.with(format!("Unknown Attribute {name}."));
    let (known, of, form, _) = ATTRIBUTES.iter().find(|(known, ..)| *known == name).ok_or_else(unknown)?;
    if matches!(form, Form::Computed) {
        return Err(unknown());
    }
    // Programs in many languages say `FifoQueue=false` for a standard queue.
    if *of == Of::Fifo && !is_fifo && !value.trim().eq_ignore_ascii_case("false") {
        return Err(match name {
            "DeduplicationScope" | "FifoThroughputLimit" => INVALID_ATTRIBUTE_NAME
                .with(format!("You can specify the {name} only when FifoQueue is set to true.")),
            _ => unknown(),
        });
    }
    Ok((known, *form))
}

/// The value in the form in which it is read back; `None` if it is not valid.
pub(crate) fn check_value(form: Form, value: &str) -> Option<String> {
    let trimmed = value.trim();
    match form {
        Form::Number(min, max) => trimmed
            .parse()
            .ok()
            .filter(|number| (min..=max).contains(number))
            .map(|number| number.to_string()),
        Form::Flag => Some(trimmed.to_ascii_lowercase()).filter(|flag| flag == "true" || flag == "false"),
        Form::Choice(texts) => texts.contains(&trimmed).then(|| trimmed.to_owned()),
        Form::Json if trimmed.is_empty() => Some(String::new()),
        Form::Json if json::check_size(value.as_bytes()).is_err() => None,
        Form::Json => serde_json::from_str::<serde_json::Value>(value).is_ok().then(|| value.to_owned()),
        Form::Text => Some(value.to_owned()),
        Form::Computed => None,
    }
}

/// Settings of a new queue before its attributes are applied.
#[must_use]
pub fn new_settings(is_fifo: bool) -> QueueSettings {
    QueueSettings {
        lease: Some(Duration::from_secs(VISIBILITY_TIMEOUT_DEFAULT)),
        ttl: Some(Duration::from_secs(RETENTION_DEFAULT)),
        body_bytes_max: Some(MESSAGE_BYTES_MAX),
        max_deliveries: Some(DELIVERIES_UNLIMITED),
        count_all_deliveries: true,
        resume: Some(if is_fifo { FIFO_RESUME } else { STANDARD_RESUME }),
        fair_by: (!is_fifo).then(|| headers::TENANT.to_owned()),
        ..QueueSettings::default()
    }
}

/// Writes attributes into the settings and annotations of a queue.
///
/// # Errors
/// For a redrive policy that cannot be read.
pub fn apply(
    values: &AttributeValues,
    settings: &mut QueueSettings,
    annotations: &mut Annotations,
) -> Result<(), ApiError> {
    for (name, value) in values {
        crate::protections::warn_if_asked_for(name, value);
        let number = value.parse().unwrap_or(0);
        let is_kept = match *name {
            "VisibilityTimeout" => {
                settings.lease = Some(Duration::from_secs(number).max(LEASE_MIN));
                false
            }
            "DelaySeconds" => {
                settings.delay = (number > 0).then(|| Duration::from_secs(number));
                false
            }
            "MessageRetentionPeriod" => {
                settings.ttl = Some(Duration::from_secs(number));
                false
            }
            "MaximumMessageSize" => {
                settings.body_bytes_max = Some(number);
                false
            }
            "RedrivePolicy" => {
                let policy = read_redrive_policy(value)?;
                settings.max_deliveries =
                    Some(policy.as_ref().map_or(DELIVERIES_UNLIMITED, |policy| policy.receive_count_max));
                settings.count_all_deliveries = true;
                settings.dead_letter_on = policy.iter().flat_map(|_| DEAD_LETTER_REASONS).collect();
                settings.dead_letter = policy.map(|policy| policy.target.resource);
                true
            }
            // The name says it.
            "FifoQueue" => false,
            // A setting that only a new queue gets.
            PARTS => false,
            _ => true,
        };
        let key = format!("{ANNOTATION}{name}");
        if is_kept && !value.is_empty() {
            annotations.insert(key, value.clone().into());
        } else {
            annotations.remove(&key);
        }
    }
    // One kind of encryption replaces the other.
    let mut set = |name: &str, value: Option<&str>| {
        let key = format!("{ANNOTATION}{name}");
        match value {
            Some(value) => drop(annotations.insert(key, value.to_owned().into())),
            None => drop(annotations.remove(&key)),
        }
    };
    let key = values.get("KmsMasterKeyId");
    if key.is_some_and(|key| !key.is_empty()) {
        set("SqsManagedSseEnabled", Some("false"));
    } else if key.is_some() || values.get("SqsManagedSseEnabled").is_some_and(|on| on == "true") {
        set("KmsMasterKeyId", None);
        let period = values.get("KmsDataKeyReusePeriodSeconds").map(String::as_str);
        set("KmsDataKeyReusePeriodSeconds", period.filter(|period| *period != KEY_REUSE_DEFAULT));
    }
    Ok(())
}

/// The redrive policy of an attribute; `None` if it is empty.
///
/// # Errors
/// If it cannot be read.
pub fn read_redrive_policy(value: &str) -> Result<Option<RedrivePolicy>, ApiError> {
    if value.trim().is_empty() {
        return Ok(None);
    }
    RedrivePolicy::parse(value).map(Some).map_err(|reason| invalid_value("RedrivePolicy", value, &reason))
}

pub(super) fn has_redrive_policy(annotations: &Annotations) -> bool {
    annotations.contains_key(&format!("{ANNOTATION}RedrivePolicy"))
}

/// The attribute `Policy`; empty if there is none.
#[must_use]
pub fn policy(annotations: &Annotations) -> &str {
    let policy = annotations.get(&format!("{ANNOTATION}Policy"));
    policy.and_then(|policy| std::str::from_utf8(policy).ok()).unwrap_or_default()
}

/// All attributes of a queue. Those that it does not have are left out.
#[must_use]
pub fn read(stored: &StoredQueue, arn: &Arn) -> AttributeValues {
    let info = &stored.info;
    let settings = &stored.info.queue.settings;
    let seconds =
        |span: Option<Duration>, default: u64| span.map_or(default, |span| span.as_secs()).to_string();
    let mut values = AttributeValues::from([
        ("VisibilityTimeout", seconds(settings.lease, VISIBILITY_TIMEOUT_DEFAULT)),
        ("DelaySeconds", seconds(settings.delay, 0)),
        ("MessageRetentionPeriod", seconds(settings.ttl, RETENTION_MAX)),
        ("MaximumMessageSize", settings.body_bytes_max.unwrap_or(MESSAGE_BYTES_MAX).to_string()),
        ("ReceiveMessageWaitTimeSeconds", "0".to_owned()),
        ("SqsManagedSseEnabled", "false".to_owned()),
        ("ApproximateNumberOfMessages", info.ready.saturating_sub(info.delayed).to_string()),
        ("ApproximateNumberOfMessagesNotVisible", (info.leased + info.parked).to_string()),
        ("ApproximateNumberOfMessagesDelayed", info.delayed.to_string()),
        ("LastModifiedTimestamp", unix_seconds(info.queue.updated).to_string()),
        ("CreatedTimestamp", unix_seconds(info.queue.created).to_string()),
        ("QueueArn", arn.to_string()),
    ]);
    if name::is_fifo(&info.queue.name) {
        let defaults = [
            ("FifoQueue", "true"),
            ("ContentBasedDeduplication", "false"),
            ("DeduplicationScope", if stored.extra.parts.is_some() { "messageGroup" } else { "queue" }),
            ("FifoThroughputLimit", "perQueue"),
        ];
        values.extend(defaults.map(|(name, value)| (name, value.to_owned())));
    }
    values.extend(stored.extra.parts.map(|count| (PARTS, count.to_string())));
    for (name, ..) in ATTRIBUTES {
        if let Some(value) = kept(stored, name) {
            values.insert(name, value.to_owned());
        }
    }
    match redrive_policy(stored, arn) {
        Some(policy) => drop(values.insert("RedrivePolicy", policy)),
        None => drop(values.remove("RedrivePolicy")),
    }
    values
}

/// The redrive policy as it was set, unless somebody changed the queue's settings in another way since.
fn redrive_policy(stored: &StoredQueue, arn: &Arn) -> Option<String> {
    let settings = &stored.info.queue.settings;
    // A target that comes with added reasons is from another gateway's policy, which no client has set.
    let added = stored.info.queue.annotations.get(added_settings::ANNOTATION);
    if added.is_some_and(|list| added_settings::keys(list).any(|key| key == "dead_letter_on")) {
        return None;
    }
    let target = Arn { resource: settings.dead_letter.clone()?, ..arn.clone() };
    let receive_count_max = settings.max_deliveries.unwrap_or(DELIVERIES_DEFAULT);
    let now = RedrivePolicy { target, receive_count_max };
    let as_set = kept(stored, "RedrivePolicy").filter(|text| {
        RedrivePolicy::parse(text).is_ok_and(|set| {
            (&set.target.resource, set.receive_count_max) == (&now.target.resource, now.receive_count_max)
        })
    });
    Some(as_set.map_or_else(|| now.to_json(), str::to_owned))
}

/// The attributes that a client asks for.
///
/// # Errors
/// If this queue cannot have one of them.
pub fn select(values: AttributeValues, asked: &[String], is_fifo: bool) -> Result<AttributeValues, ApiError> {
    for name in asked.iter().filter(|name| *name != "All") {
        let is_known = ATTRIBUTES.iter().any(|(known, of, ..)| known == name && (*of == Of::All || is_fifo));
        if !is_known {
            return Err(INVALID_ATTRIBUTE_NAME.with(format!("Unknown Attribute {name}.")));
        }
    }
    let is_asked = |name: &str| asked.iter().any(|asked| asked == "All" || asked == name);
    Ok(values.into_iter().filter(|(name, _)| is_asked(name)).collect())
}

/// The first of the wanted attributes that the queue has with another value.
#[must_use]
pub fn first_difference(existing: &AttributeValues, wanted: &AttributeValues) -> Option<&'static str> {
    let meaning = |text: &str| {
        RedrivePolicy::parse(text).map(|policy| (policy.target.resource, policy.receive_count_max))
    };
    let is_equal = |name: &str, value: &String| match existing.get(name) {
        // It is the default of SQS, so programs name it for queues that were created without it.
        Some(_) if name == "SqsManagedSseEnabled" && value == "true" => true,
        Some(existing) if name == "RedrivePolicy" => meaning(existing) == meaning(value),
        Some(existing) => json::means_the_same(existing, value),
        None if name == "KmsDataKeyReusePeriodSeconds" => value == KEY_REUSE_DEFAULT,
        None => value.is_empty() || value == "false",
    };
    wanted.iter().find(|(name, value)| !is_equal(name, value)).map(|(name, _)| *name)
}

/// The first of the wanted attributes that a queue of another protocol reports, and does not act on.
pub(crate) fn first_without_effect(existing: &StoredQueue, wanted: &AttributeValues) -> Option<&'static str> {
    let is_asked = |name| wanted.get(name).is_some_and(|value| !value.is_empty() && value != "false");
    let reasons = &existing.info.queue.settings.dead_letter_on;
    let keeps_exhausted = !reasons.is_empty() && !reasons.contains(&DeadLetterReason::MaxDeliveries);
    let lacks = [("FifoQueue", existing.extra.ignore_groups), ("RedrivePolicy", keeps_exhausted)];
    lacks.into_iter().find(|(name, is_lacking)| *is_lacking && is_asked(*name)).map(|(name, _)| name)
}

/// The value of an attribute that is kept with the queue.
fn kept<'a>(stored: &'a StoredQueue, name: &str) -> Option<&'a str> {
    stored.text(&format!("{ANNOTATION}{name}"))
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Attributes that decide how messages are sent and received.
impl StoredQueue {
    /// Whether it is a FIFO queue.
    #[must_use]
    pub fn is_fifo(&self) -> bool {
        name::is_fifo(&self.info.queue.name)
    }

    /// How long a receive waits that does not say it.
    #[must_use]
    pub fn receive_wait(&self) -> Duration {
        let seconds = kept(self, "ReceiveMessageWaitTimeSeconds").and_then(|text| text.parse().ok());
        Duration::from_secs(seconds.unwrap_or(0))
    }

    /// Whether a message without a deduplication id gets a hash of its body.
    #[must_use]
    pub fn has_content_deduplication(&self) -> bool {
        kept(self, "ContentBasedDeduplication") == Some("true")
    }

    /// Whether a deduplication id counts in its message group only.
    #[must_use]
    pub fn deduplicates_by_group(&self) -> bool {
        kept(self, "DeduplicationScope") == Some("messageGroup")
    }

    /// Whether the queue with this name may make this one its dead-letter queue.
    pub(crate) fn takes_dead_letters_of(&self, source: &str) -> bool {
        // Version 0.1 has stored any JSON.
        let allowed = kept(self, "RedriveAllowPolicy").and_then(|text| AllowedSources::parse(text).ok());
        allowed.is_none_or(|allowed| allowed.contains(source))
    }

    /// Largest message with its attributes, bytes.
    #[must_use]
    pub fn message_bytes_max(&self) -> usize {
        self.info.queue.settings.body_bytes_max.unwrap_or(MESSAGE_BYTES_MAX) as usize
    }
}
