//! Describes in one line, for the audit log, which settings a request changes. It uses their names in the
//! API.
//!
//! The settings are read from the descriptors of the proto files, so a new one needs no line here.

use std::sync::LazyLock;

use bytes::{Buf as _, Bytes};
use phalanx_proto::{DESCRIPTORS, v1};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

/// Maximum number of values that are shown of a list, such as `dead_letter_on`. A valid list is shorter, but
/// the request has not been validated yet.
const VALUES_SHOWN_MAX: usize = 8;

/// The messages of settings, and the enums, of `admin.proto`.
static ADMIN_PROTO: LazyLock<FileDescriptorProto> = LazyLock::new(|| {
    let files = FileDescriptorSet::decode(DESCRIPTORS).expect("the build encoded the descriptors").file;
    let admin = files.into_iter().find(|file| file.name().ends_with("v1/admin.proto"));
    let FileDescriptorProto { mut message_type, enum_type, .. } = admin.expect("it is a part of the API");
    message_type.retain(|message| message.name().ends_with("Settings"));
    for message in &mut message_type {
        // Plain values stand first in a line.
        message.field.sort_by_key(|field| field.type_name.is_some());
    }
    FileDescriptorProto { message_type, enum_type, ..FileDescriptorProto::default() }
});

/// A message of the API that holds settings.
pub(super) trait SettingsMessage: Message {
    /// Its name in `admin.proto`.
    const NAME: &str;
}

impl SettingsMessage for v1::QueueSettings {
    const NAME: &str = "QueueSettings";
}

impl SettingsMessage for v1::SubscriptionSettings {
    const NAME: &str = "SubscriptionSettings";
}

impl SettingsMessage for v1::TopicSettings {
    const NAME: &str = "TopicSettings";
}

/// Formats the change: `lease_ms: 30000 -> 45000` if the settings before and after are known, and otherwise
/// the requested ones, `lease_ms: 45000`.
pub(super) fn describe<S: SettingsMessage>(before_and_after: Option<[S; 2]>, asked: Option<&S>) -> String {
    let encoded = |settings: &S| Bytes::from(settings.encode_to_vec());
    match (before_and_after, asked) {
        (Some([before, after]), _) => differences(S::NAME, Some(&encoded(&before)), &encoded(&after)),
        (None, Some(asked)) => differences(S::NAME, None, &encoded(asked)),
        (None, None) => String::new(),
    }
}

fn differences(message_name: &str, before: Option<&Bytes>, after: &Bytes) -> String {
    let message = ADMIN_PROTO.message_type.iter().find(|message| message.name() == message_name);
    let difference = |field: &FieldDescriptorProto| {
        let old = before.and_then(|before| find_value(before.clone(), field));
        let new = find_value(after.clone(), field);
        if old == new {
            return None;
        }
        // A zero value is not encoded, and stands for the default.
        let show = |value: Option<Bytes>| value.map_or_else(|| "default".to_owned(), |set| text(field, set));
        Some(match before {
            Some(_) => format!("{}: {} -> {}", field.name(), show(old), show(new)),
            None => format!("{}: {}", field.name(), show(new)),
        })
    };
    let fields = message.into_iter().flat_map(|message| &message.field);
    fields.filter_map(difference).collect::<Vec<_>>().join(", ")
}

/// The encoded value of a field, without its key and length. Lists of numbers are packed into one value.
fn find_value(mut message: Bytes, field: &FieldDescriptorProto) -> Option<Bytes> {
    loop {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let length = match wire_type {
            WireType::Varint => message.iter().position(|byte| *byte < 0x80)? + 1,
            WireType::LengthDelimited => decode_varint(&mut message).ok()? as usize,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let value = message.split_to(length);
        if i32::try_from(number) == Ok(field.number()) {
            return Some(value);
        }
    }
}

fn text(field: &FieldDescriptorProto, mut value: Bytes) -> String {
    let type_name = field.type_name().rsplit('.').next().unwrap_or_default();
    match field.r#type() {
        Type::String => return String::from_utf8_lossy(&value).into_owned(),
        Type::Message if type_name == "Backoff" => return backoff_text(value),
        Type::Message => return "set".to_owned(),
        _ => {}
    }
    let count_max = if field.label() == Label::Repeated { VALUES_SHOWN_MAX } else { 1 };
    let numbers = std::iter::from_fn(|| value.has_remaining().then(|| decode_varint(&mut value).ok())?);
    let number_text = |number: u64| match field.r#type() {
        Type::Bool => (number != 0).to_string(),
        Type::Enum => enum_text(type_name, number as i32),
        _ => number.to_string(),
    };
    numbers.take(count_max).map(number_text).collect::<Vec<_>>().join(" ")
}

/// Formats an enum value, for example `drop_oldest` for `OVERFLOW_DROP_OLDEST` of `Overflow`.
fn enum_text(type_name: &str, number: i32) -> String {
    let known = ADMIN_PROTO.enum_type.iter().filter(|known| known.name() == type_name);
    let Some(value) = known.flat_map(|known| &known.value).find(|value| value.number() == number) else {
        return "unknown".to_owned();
    };
    let prefix_words = type_name.chars().filter(char::is_ascii_uppercase).count();
    value.name().splitn(prefix_words + 1, '_').last().unwrap_or_default().to_lowercase()
}

fn backoff_text(encoded: Bytes) -> String {
    let backoff = v1::Backoff::decode(encoded).unwrap_or_default();
    let growth = enum_text("Growth", backoff.growth().into());
    let v1::Backoff { delay_ms, delay_max_ms, jitter_percent, .. } = backoff;
    format!("{growth} {delay_ms} to {delay_max_ms} ms with {jitter_percent} % jitter")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_every_type_are_named_as_in_the_api() {
        let backoff = v1::Backoff { delay_ms: 1_000, growth: 2, delay_max_ms: 9_000, jitter_percent: 5 };
        let asked = v1::QueueSettings {
            lease_ms: 45_000,
            strict: true,
            backoff: Some(backoff),
            dead_letter_on: vec![2, -1, 3],
            overflow: v1::Overflow::DeadLetterOldest.into(),
            fair_by: "tenant".into(),
            ..v1::QueueSettings::default()
        };
        assert_eq!(
            describe(None, Some(&asked)),
            "lease_ms: 45000, strict: true, fair_by: tenant, backoff: exponential 1000 to 9000 ms with 5 % \
             jitter, dead_letter_on: max_deliveries unknown expired, overflow: dead_letter_oldest"
        );
        let after = v1::QueueSettings { lease_ms: 7, strict: false, ttl_ms: 3, ..asked.clone() };
        assert_eq!(
            describe(Some([asked, after]), None),
            "lease_ms: 45000 -> 7, strict: true -> default, ttl_ms: default -> 3"
        );
    }

    #[test]
    fn topics_and_subscriptions_have_their_own_fields_and_a_long_list_is_cut() {
        let topic = v1::TopicSettings { compact: true, ..v1::TopicSettings::default() };
        assert_eq!(describe(None, Some(&topic)), "compact: true");
        let subscription = v1::SubscriptionSettings { dead_letter_on: vec![1; 1_000], ..Default::default() };
        assert_eq!(describe(None, Some(&subscription)).matches("rejected").count(), VALUES_SHOWN_MAX);
    }
}
