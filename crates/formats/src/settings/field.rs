//! Accessors that connect a row of the table to its field in the structs of `phalanx-client`.

use std::time::Duration;

use phalanx_client::{
    Backoff, DeadLetterReason, Extended, Extensible, Overflow, QueueSettings, SubscriptionSettings,
    TopicSettings,
};

use super::{Kind, Setting, Value};
use crate::backoff::BackoffArg;
use crate::dead_letter_reasons::ReasonsArg;
use crate::format::millis;

/// The field of a setting in `S`.
pub struct Field<S: Extensible> {
    pub(super) get: fn(&Extended<S>, Kind) -> Option<Value>,
    pub(super) set: fn(&mut Extended<S>, Option<Value>),
}

impl<S: Extensible> Clone for Field<S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S: Extensible> Copy for Field<S> {}

/// The settings of a queue, of a subscription, or of a topic.
pub trait SettingsType: Extensible + Default + 'static {
    /// Whether this type holds the settings of a topic.
    const IS_TOPIC: bool = false;

    /// The field of a setting, if this type has it.
    fn field(setting: &Setting) -> Option<Field<Self>>;
}

impl SettingsType for QueueSettings {
    fn field(setting: &Setting) -> Option<Field<Self>> {
        setting.queue
    }
}

impl SettingsType for SubscriptionSettings {
    fn field(setting: &Setting) -> Option<Field<Self>> {
        setting.subscription
    }
}

impl SettingsType for TopicSettings {
    const IS_TOPIC: bool = true;

    fn field(setting: &Setting) -> Option<Field<Self>> {
        setting.topic
    }
}

/// The type of a field. Its default means that the setting is not set.
pub(super) trait FieldType: Default {
    fn to_value(&self, kind: Kind) -> Option<Value>;

    /// `None` if the value is of another kind.
    fn from_value(value: Value) -> Option<Self>;
}

/// Implements [`FieldType`] for a type that holds one variant of [`Value`].
macro_rules! field_type {
    ($type:ty: |$field:ident| $to_value:expr, $variant:pat => $from_value:expr) => {
        impl FieldType for $type {
            fn to_value(&self, _: Kind) -> Option<Value> {
                let $field = self;
                $to_value
            }

            fn from_value(value: Value) -> Option<Self> {
                if let $variant = value { Some($from_value) } else { None }
            }
        }
    };
}

field_type!(bool: |is_on| Some(Value::Switch(*is_on)), Value::Switch(is_on) => is_on);
field_type!(String: |text| Some(Value::Text(text.clone())), Value::Text(text) => text);
field_type!(Option<String>: |text| text.clone().map(Value::Text), Value::Text(text) => Some(text));
field_type!(Option<Duration>: |span| span.map(millis).map(Value::Span),
    Value::Span(ms) => Some(Duration::from_millis(ms)));
field_type!(Option<u32>: |count| count.map(u64::from).map(Value::Count),
    Value::Count(count) => Some(u32::try_from(count).unwrap_or(u32::MAX)));
field_type!(Option<Backoff>: |backoff| backoff.map(BackoffArg).map(Value::Backoff),
    Value::Backoff(backoff) => Some(backoff.0));
field_type!(Vec<DeadLetterReason>: |reasons| Some(Value::Reasons(ReasonsArg(reasons.clone()))),
    Value::Reasons(reasons) => reasons.0);
field_type!(Overflow: |overflow| Some(Value::Overflow((*overflow).into())),
    Value::Overflow(word) => word.into());

impl FieldType for Option<u64> {
    fn to_value(&self, kind: Kind) -> Option<Value> {
        self.map(|number| kind.number(number))
    }

    fn from_value(value: Value) -> Option<Self> {
        if let Value::Count(number) | Value::Size(number) = value { Some(Some(number)) } else { None }
    }
}
