//! Topics and bindings in the files of `phalanx apply`.

use std::time::Duration;

use phalanx_client::{Binding, Conditions, Topic, TopicSettings};
use phalanx_values::units::{DurationArg, SizeArg, or_any, or_default, or_none, unless_zero};
use serde::{Deserialize, Serialize};

use super::queue::{BODY_BYTES_DEFAULT, BYTES_DEFAULT, DEDUP_WINDOW_DEFAULT, DeclaredQueue, LENGTH_DEFAULT};
use crate::annotations::DeclaredAnnotations;

/// Default of `retain_bytes` for a topic with `retain`.
const RETAIN_BYTES_DEFAULT: SizeArg = SizeArg(8 << 30);

/// A topic as a file declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredTopic {
    /// Name of the topic.
    pub name: String,
    /// Most messages that are not settled, not counting retained ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub length_max: Option<u64>,
    /// Most bytes that the bodies of these messages may take.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<SizeArg>,
    /// How long a deduplication id suppresses further messages with the same id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup_window: Option<DurationArg>,
    /// Largest message body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body_bytes_max: Option<SizeArg>,
    /// Messages are kept for this long, even if all subscriptions have settled them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain: Option<DurationArg>,
    /// The newest messages are kept up to this many bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain_bytes: Option<SizeArg>,
    /// The newest message of each ordering key is kept. Fixed when the topic is created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compact: bool,
    /// What programs keep with it. Left out: whatever it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<DeclaredAnnotations>,
    /// Its subscriptions.
    #[serde(default, rename = "subscription", skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<DeclaredQueue>,
    /// Its bindings.
    #[serde(default, rename = "binding", skip_serializing_if = "Vec::is_empty")]
    pub bindings: Vec<DeclaredBinding>,
}

/// A binding as a file declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredBinding {
    /// Name of the binding within its topic.
    pub name: String,
    /// Queue or topic that it forwards messages to. Fixed when the binding is created.
    pub to: String,
    /// Pattern that routing keys must match; empty: any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pattern: String,
    /// Condition on headers; empty: any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub filter: String,
    /// What programs keep with it. Left out: whatever it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<DeclaredAnnotations>,
}

impl DeclaredTopic {
    /// Converts a topic of the cluster, without subscriptions and bindings.
    pub fn of(topic: &Topic) -> Self {
        let settings = &topic.settings;
        Self {
            name: topic.name.clone(),
            length_max: settings.length_max,
            bytes_max: settings.bytes_max.map(SizeArg),
            dedup_window: settings.dedup_window.map(DurationArg::from),
            body_bytes_max: settings.body_bytes_max.map(SizeArg),
            retain: settings.retain.map(DurationArg::from),
            retain_bytes: settings.retain_bytes.map(SizeArg),
            compact: settings.compact,
            annotations: DeclaredAnnotations::of(&topic.annotations),
            ..Self::default()
        }
        .without_defaults()
    }

    /// Removes settings that have their default value.
    pub fn without_defaults(self) -> Self {
        let bytes_follow = self.retain.is_some_and(|retain| retain.0 != 0);
        Self {
            length_max: self.length_max.filter(|value| *value != LENGTH_DEFAULT),
            bytes_max: self.bytes_max.filter(|value| *value != BYTES_DEFAULT),
            dedup_window: self.dedup_window.filter(|value| *value != DEDUP_WINDOW_DEFAULT),
            body_bytes_max: self.body_bytes_max.filter(|value| *value != BODY_BYTES_DEFAULT),
            retain: self.retain.filter(|value| value.0 != 0),
            retain_bytes: self
                .retain_bytes
                .filter(|value| value.0 != 0 && !(bytes_follow && *value == RETAIN_BYTES_DEFAULT)),
            ..self
        }
    }

    /// Converts to the type of the client library.
    pub fn settings(&self) -> TopicSettings {
        TopicSettings {
            length_max: self.length_max,
            bytes_max: self.bytes_max.map(|size| size.0),
            dedup_window: self.dedup_window.map(Duration::from),
            body_bytes_max: self.body_bytes_max.map(|size| size.0),
            retain: unless_zero(self.retain),
            retain_bytes: self.retain_bytes.map(|size| size.0),
            compact: self.compact,
        }
    }

    /// All settings as text, to compare and to print.
    pub fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("length_max", or_default(self.length_max, LENGTH_DEFAULT)),
            ("bytes_max", or_default(self.bytes_max, BYTES_DEFAULT)),
            ("dedup_window", or_default(self.dedup_window, DEDUP_WINDOW_DEFAULT)),
            ("body_bytes_max", or_default(self.body_bytes_max, BODY_BYTES_DEFAULT)),
            ("retain", or_none(self.retain)),
            ("retain_bytes", or_none(self.retain_bytes)),
            ("compact", self.compact.to_string()),
        ]
    }
}

impl DeclaredBinding {
    /// Converts a binding of the cluster.
    pub fn of(one: &Binding) -> Self {
        let Conditions { pattern, filter } = one.conditions.clone();
        let annotations = DeclaredAnnotations::of(&one.annotations);
        Self { name: one.name.clone(), to: one.target.clone(), pattern, filter, annotations }
    }

    /// Converts to the type of the client library.
    pub fn conditions(&self) -> Conditions {
        Conditions { pattern: self.pattern.clone(), filter: self.filter.clone() }
    }

    /// All settings as text, to compare and to print.
    pub fn fields(&self) -> Vec<(&'static str, String)> {
        vec![("to", self.to.clone()), ("pattern", or_any(&self.pattern)), ("filter", or_any(&self.filter))]
    }
}
