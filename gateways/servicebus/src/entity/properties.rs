//! The properties of an entity, their string forms, and the annotation for those that the engine lacks.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use phalanx_client::Annotations;
use phalanx_gateway_amqp10_kit::stored_names::ENTITY_ANNOTATION;
use serde::{Deserialize, Serialize};

use super::{PROPERTIES, duration};
use crate::address::path_of;

/// The annotation's key for the entity's own name as it was written.
const NAME_KEY: &str = "Name";
const TEXT_CHARS_MAX: usize = 1024;

/// The tier of Azure that the gateway stands in for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Tier {
    /// New entities take messages of 256 KiB, and a partitioned one has 16 times its size.
    #[serde(alias = "Standard")]
    Standard,
    /// New entities take messages of 1 MiB, or as `MaxMessageSizeInKilobytes` says.
    #[default]
    #[serde(alias = "Premium")]
    Premium,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Status {
    #[default]
    Active,
    Disabled,
    SendDisabled,
    ReceiveDisabled,
}

/// The properties of all kinds of entities. A duration of `None` is unlimited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Properties {
    pub(crate) lock_duration: Duration,
    pub(crate) max_size_mib: u64,
    pub(crate) max_message_size_kib: u64,
    pub(crate) max_delivery_count: u64,
    pub(crate) requires_session: bool,
    pub(crate) requires_duplicate_detection: bool,
    pub(crate) duplicate_detection_window: Duration,
    pub(crate) default_ttl: Option<Duration>,
    pub(crate) auto_delete_on_idle: Option<Duration>,
    pub(crate) dead_letter_on_expiry: bool,
    pub(crate) dead_letter_on_filter_error: bool,
    /// A name as the client wrote it, like the next one.
    pub(crate) forward_to: Option<String>,
    pub(crate) forward_dead_letters_to: Option<String>,
    pub(crate) status: Status,
    pub(crate) user_metadata: Option<String>,
    pub(crate) enable_batched_operations: bool,
    pub(crate) enable_partitioning: bool,
    pub(crate) enable_express: bool,
    pub(crate) support_ordering: bool,
}

/// One property with its bounds. Those of durations are in seconds.
pub(crate) enum Field<'a> {
    Flag(&'a mut bool),
    /// A flag that cannot be set.
    Off,
    Number(&'a mut u64, RangeInclusive<u64>),
    Span(&'a mut Duration, RangeInclusive<u64>),
    SpanOrNever(&'a mut Option<Duration>),
    Text(&'a mut Option<String>),
    /// The name or URL of a queue or topic.
    Target(&'a mut Option<String>),
    State(&'a mut Status),
}

impl Default for Properties {
    /// The annotation leaves these values out, so they must not change.
    fn default() -> Self {
        Self {
            lock_duration: Duration::from_secs(60),
            max_size_mib: 1024,
            max_message_size_kib: 1024,
            max_delivery_count: 10,
            requires_session: false,
            requires_duplicate_detection: false,
            duplicate_detection_window: Duration::from_secs(600),
            default_ttl: None,
            auto_delete_on_idle: None,
            dead_letter_on_expiry: false,
            dead_letter_on_filter_error: true,
            forward_to: None,
            forward_dead_letters_to: None,
            status: Status::Active,
            user_metadata: None,
            enable_batched_operations: true,
            enable_partitioning: false,
            enable_express: false,
            support_ordering: true,
        }
    }
}

/// The entity's own name as it was written. `None`: these are not the annotations of an entity.
pub(crate) fn written_name(annotations: &Annotations) -> Option<String> {
    Properties::load(annotations).ok()?.1
}

impl Properties {
    /// Reads the properties, and the entity's own name as it was written. A corrupt annotation is an error,
    /// because the defaults would silently disable duplicate detection.
    pub(super) fn load(annotations: &Annotations) -> Result<(Self, Option<String>), String> {
        let mut properties = Self::default();
        let Some(json) = annotations.get(ENTITY_ANNOTATION) else { return Ok((properties, None)) };
        let mut texts: BTreeMap<String, String> =
            serde_json::from_slice(json).map_err(|error| error.to_string())?;
        for property in PROPERTIES {
            if let Some(text) = texts.get(property.name) {
                property.set(&mut properties, text)?;
            }
        }
        Ok((properties, texts.remove(NAME_KEY)))
    }

    pub(super) fn store(&self, own_name: &str, annotations: &mut Annotations) {
        let mut texts = BTreeMap::from([(NAME_KEY, own_name.to_owned())]);
        for property in PROPERTIES.iter().filter(|property| property.is_annotated) {
            let text = property.text(self);
            if text != property.text(&Self::default()) {
                texts.extend(text.map(|text| (property.name, text)));
            }
        }
        let json = serde_json::to_vec(&texts).expect("a map of texts is JSON");
        annotations.insert(ENTITY_ANNOTATION.to_owned(), json.into());
    }
}

impl Field<'_> {
    pub(super) fn text(self) -> Option<String> {
        Some(match self {
            Self::Flag(value) => value.to_string(),
            Self::Off => false.to_string(),
            Self::Number(value, _) => value.to_string(),
            Self::Span(value, _) | Self::SpanOrNever(Some(value)) => duration::text(*value),
            Self::SpanOrNever(None) => duration::NEVER_TEXT.to_owned(),
            Self::Text(value) | Self::Target(value) => value.clone()?,
            Self::State(value) => format!("{value:?}"),
        })
    }

    /// The error says what the value must be.
    pub(super) fn set(self, given: &str) -> Result<(), &'static str> {
        let text = given.trim();
        let span = || duration::parse(text).ok_or("a duration such as PT1M");
        let flag = || match text.to_ascii_lowercase().as_str() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err("true or false"),
        };
        match self {
            Self::Flag(value) => *value = flag()?,
            Self::Off if flag()? => return Err("false"),
            Self::Off => {}
            Self::Number(value, _) => {
                *value = text.strip_suffix(".0").unwrap_or(text).parse().map_err(|_| "a whole number")?;
            }
            Self::Span(value, _) => *value = span()?,
            Self::SpanOrNever(value) => *value = Some(span()?).filter(|span| *span < duration::NEVER),
            Self::Text(value) => *value = Some(given.to_owned()),
            Self::Target(value) => {
                // Java's SDK takes `sb://HOST/q` for a name, and sends `https://HOST/sb://HOST/q`.
                let path = path_of(text);
                *value = Some(path_of(&path).into_owned()).filter(|name| !name.is_empty());
            }
            Self::State(value) => {
                let all = [Status::Active, Status::Disabled, Status::SendDisabled, Status::ReceiveDisabled];
                let named = all.into_iter().find(|status| format!("{status:?}").eq_ignore_ascii_case(text));
                *value = named.ok_or("Active, Disabled, SendDisabled or ReceiveDisabled")?;
            }
        }
        Ok(())
    }

    /// The error says what the value must be.
    pub(super) fn check_bounds(self) -> Result<(), String> {
        match self {
            Self::Number(value, bounds) if !bounds.contains(value) => {
                Err(format!("between {} and {}", bounds.start(), bounds.end()))
            }
            Self::Span(value, bounds) => {
                let [min, max] = [*bounds.start(), *bounds.end()].map(Duration::from_secs);
                if (min..=max).contains(value) {
                    return Ok(());
                }
                Err(format!("between {} and {}", duration::text(min), duration::text(max)))
            }
            Self::SpanOrNever(Some(value)) if value.as_secs() == 0 => Err("at least PT1S".to_owned()),
            Self::Text(Some(value)) | Self::Target(Some(value)) if value.chars().count() > TEXT_CHARS_MAX => {
                Err(format!("at most {TEXT_CHARS_MAX} characters long"))
            }
            _ => Ok(()),
        }
    }
}
