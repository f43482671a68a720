//! Lets a binding filter by types, arrays and all forms of numbers, which filters of Phalanx cannot read.
//!
//! The gateway that publishes such a message applies the policies itself, and writes its verdicts into a
//! header, which overrules the bindings' filters. So all messages still take one path, once and in order.
//! A filter gets that rule only when it is first needed, because the topic cannot index it afterwards.

use phalanx_client::{Admin, Binding, Conditions, Error, Message};
use phalanx_gateway::LogLimit;
use phalanx_levels::Feature;

use crate::call::{Call, hashed_id};
use crate::message::headers::{TYPES, VERDICTS};
use crate::message::{AttributeValue, attributes};
use crate::sns::errors::topic_error;
use crate::sns::filter::{ComparedTypes, FilterPolicy, Scope};
use crate::sns::subscription::attributes::FILTER_POLICY;
use crate::sns::{TopicAddress, read_attributes};
use crate::wire::errors::{ApiError, SERVICE_UNAVAILABLE};

/// Says that the shard of a binding has the filter that reads verdicts. The catalog has it earlier. Stored.
const READY_ANNOTATION: &str = "sns.reads-verdicts";
/// Says that the filter policy was set at that level. An earlier one ignored types, and keeps taking all that
/// it took (ADR 0087). Stored.
pub(super) const STRICT_ANNOTATION: &str = "sns.compares-types";
/// Attempts while others change the bindings.
const ATTEMPTS_MAX: usize = 8;

/// Gives verdicts to the messages that need them. The policies are not cached, because a change counts as
/// soon as it is confirmed. Only their `types` are, so that other messages cost no read.
pub(in crate::sns) async fn add_verdicts(
    call: &Call,
    topic: &TopicAddress,
    types: &ComparedTypes,
    messages: &mut [Message],
) -> Result<(), ApiError> {
    if !messages.iter().any(|one| needs_verdicts(one, types)) || !call.state.features.has(Feature::Verdicts) {
        return Ok(());
    }
    let admin = call.state.callers.own().in_namespace(topic.client.namespace()).admin();
    for _ in 0..ATTEMPTS_MAX {
        let bindings = admin.list_bindings(&topic.name).await.map_err(topic_error)?;
        let mut is_current = true;
        for binding in write_verdicts(&bindings, types, messages) {
            match prepare(&admin, binding).await {
                Err(Error::VersionMismatch { .. }) => is_current = false,
                // It was unsubscribed meanwhile.
                Err(error) if error.is_queue_missing() => {}
                // An operator has replaced its filter, and that must not stop the other subscribers.
                Err(Error::Invalid { message }) => warn_of_filter(binding, &message),
                outcome => outcome?,
            }
        }
        if is_current {
            return Ok(());
        }
    }
    Err(SERVICE_UNAVAILABLE.with("Others change the subscriptions of this topic at the same time."))
}

pub(in crate::sns) fn compared_types(bindings: &[Binding]) -> ComparedTypes {
    let policies = bindings.iter().filter_map(|binding| {
        let text = read_attributes(&binding.annotations).remove(FILTER_POLICY)?;
        FilterPolicy::parse(&text, Scope::Attributes).ok().flatten()
    });
    ComparedTypes::of(&policies.collect::<Vec<_>>())
}

/// Returns the conditions for the binding `name`, changed so that a verdict overrules their filter.
pub(super) fn with_verdicts(mut conditions: Conditions, topic: &str, name: &str) -> Conditions {
    let key = key_of(topic, name);
    let filter = &conditions.filter;
    if !filter.is_empty() && !filter.contains(&key) {
        conditions.filter =
            format!("{VERDICTS} like '%+{key}%' or (({filter}) and not ({VERDICTS} like '%-{key}%'))");
    }
    conditions
}

/// Stands for a binding in verdicts. Unlike its uid, it outlasts a restore. Stored.
fn key_of(topic: &str, name: &str) -> String {
    format!("{:016x}", hashed_id(&[topic, name]).to_u128() >> 64)
}

fn needs_verdicts(message: &Message, types: &ComparedTypes) -> bool {
    if types.is_empty() && !message.headers.contains_key(TYPES) {
        return false;
    }
    let all = attributes::from_headers(message);
    types.differ_from(&all) || all.values().any(|one| one.is_array() || is_unusual_number(one))
}

/// Whether it is a number such as `1e3`, `+5` or `.5`.
fn is_unusual_number(attribute: &AttributeValue) -> bool {
    let text: &[u8] = &attribute.value;
    let mut parts = text.strip_prefix(b"-").unwrap_or(text).split(|byte| *byte == b'.');
    attribute.data_type.starts_with("Number")
        && parts.any(|part| part.is_empty() || !part.iter().all(u8::is_ascii_digit))
}

/// Returns the bindings whose filters must read them.
fn write_verdicts<'a>(
    bindings: &'a [Binding],
    types: &ComparedTypes,
    messages: &mut [Message],
) -> Vec<&'a Binding> {
    let mut judged: Vec<(&mut Message, String)> = messages
        .iter_mut()
        .filter(|one| needs_verdicts(one, types))
        .map(|one| (one, String::new()))
        .collect();
    let mut readers = Vec::new();
    for binding in bindings {
        let text = read_attributes(&binding.annotations).remove(FILTER_POLICY).unwrap_or_default();
        let Ok(policy) = FilterPolicy::parse(&text, Scope::Attributes) else { continue };
        let key = key_of(&binding.topic, &binding.name);
        let own_types = ComparedTypes::of(policy.as_slice());
        let mut has_verdict = false;
        for (message, verdicts) in &mut judged {
            // A binding without a policy may get one before the message arrives.
            let is_match = policy.as_ref().is_none_or(|policy| policy.matches(message));
            if !is_match && !binding.annotations.contains_key(STRICT_ANNOTATION) {
                continue;
            }
            // A filter may take what its policy does not: the text of an array differs from each excluded
            // value, and may have a wanted prefix. Other filters need not be told to fail.
            if is_match
                || text.contains("anything-but")
                || text.contains("prefix")
                || own_types.differ_from(&attributes::from_headers(message))
            {
                verdicts.push(if is_match { '+' } else { '-' });
                verdicts.push_str(&key);
                has_verdict = true;
            }
        }
        if has_verdict && policy.is_some() {
            readers.push(binding);
        }
    }
    for (message, verdicts) in judged {
        message.headers.insert(VERDICTS.to_owned(), verdicts.into());
    }
    readers
}

/// Returns when the binding reads verdicts. An update waits for the shard, also one that changes nothing.
async fn prepare(admin: &Admin, binding: &Binding) -> Result<(), Error> {
    let Binding { topic, name, .. } = binding;
    let conditions = with_verdicts(binding.conditions.clone(), topic, name);
    if conditions == binding.conditions && binding.annotations.contains_key(READY_ANNOTATION) {
        return Ok(());
    }
    let mut annotations = binding.annotations.clone();
    annotations.remove(READY_ANNOTATION);
    let unmarked = Some(annotations.clone());
    let changed =
        admin.update_binding_with(topic, name, conditions.clone(), unmarked, Some(binding.version)).await?;
    annotations.insert(READY_ANNOTATION.to_owned(), "true".into());
    admin.update_binding_with(topic, name, conditions, Some(annotations), Some(changed.version)).await?;
    Ok(())
}

fn warn_of_filter(binding: &Binding, why: &str) {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if LOG_LIMIT.admit().is_some() {
        tracing::warn!(
            namespace = binding.namespace,
            topic = binding.topic,
            binding = binding.name,
            why,
            "the filter of a binding cannot be extended to the arrays of SNS: set its FilterPolicy again"
        );
    }
}
