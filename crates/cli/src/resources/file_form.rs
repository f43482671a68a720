//! Serialization of queues, subscriptions, topics and policies, with one key per setting.
//!
//! This is what serde would derive for a struct with a field for each row of the table of settings.

use std::fmt;
use std::sync::LazyLock;

use phalanx_client::{QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_formats::settings::{SETTINGS, SettingValues, Value, settings_of};
use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::declaration::{DECLARATION, DeclarationForm};
use super::{DeclaredPolicy, DeclaredQueue, DeclaredSource, DeclaredStandalone, DeclaredTopic};

const NAME: &str = "name";
const ANNOTATIONS: &str = "annotations";
pub(super) const SUBSCRIPTION: &str = "subscription";
const BINDING: &str = "binding";
pub(super) const TOPIC: &str = "topic";
pub(super) const TOPIC_NAMESPACE: &str = "topic_namespace";
pub(super) const COLOCATE_WITH: &str = "colocate_with";
pub(super) const PATTERN: &str = "pattern";
pub(super) const PRECEDENCE: &str = "precedence";
const EXTERNAL: &str = "external";

/// Keys of queues and subscriptions. The plan rejects a key that belongs only to the other of the two.
static QUEUE_KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let settings =
        SETTINGS.iter().filter(|one| one.is_of::<QueueSettings>() || one.is_of::<SubscriptionSettings>());
    [NAME]
        .into_iter()
        .chain(settings.map(|setting| setting.key))
        .chain([COLOCATE_WITH, ANNOTATIONS, DECLARATION])
        .collect()
});

static STANDALONE_KEYS: LazyLock<Vec<&str>> =
    LazyLock::new(|| [&QUEUE_KEYS[..], &[TOPIC, TOPIC_NAMESPACE]].concat());

static TOPIC_KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let settings = settings_of::<TopicSettings>().map(|setting| setting.key);
    [NAME]
        .into_iter()
        .chain(settings)
        .chain([COLOCATE_WITH, EXTERNAL, ANNOTATIONS, DECLARATION, SUBSCRIPTION, BINDING])
        .collect()
});

static POLICY_KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let settings = settings_of::<QueueSettings>().map(|setting| setting.key);
    [NAME, PATTERN, PRECEDENCE].into_iter().chain(settings).collect()
});

/// Deserializes a table that may have these keys. Any table fits into a topic, a source and a precedence.
struct TableOf(&'static [&'static str]);

/// Deserializes one of these keys. An unknown key is rejected here, so that the error points at it.
pub(super) struct KeyOf(pub(super) &'static [&'static str]);

impl<'de> Deserialize<'de> for DeclaredQueue {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let DeclaredTopic { name, settings, annotations, colocate_with, declaration, .. } =
            from.deserialize_map(TableOf(&QUEUE_KEYS))?.0;
        Ok(Self { name, settings, annotations, colocate_with, declaration })
    }
}

impl<'de> Deserialize<'de> for DeclaredTopic {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let topic = from.deserialize_map(TableOf(&TOPIC_KEYS))?.0;
        let has_settings = topic.settings.iter().next().is_some() || topic.colocate_with.is_some();
        if topic.is_external && (has_settings || topic.annotations.is_some() || topic.declaration.is_some()) {
            return Err(D::Error::custom("an external topic has only subscriptions and bindings"));
        }
        Ok(topic)
    }
}

impl<'de> Deserialize<'de> for DeclaredPolicy {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (DeclaredTopic { name, mut settings, .. }, _, precedence) =
            from.deserialize_map(TableOf(&POLICY_KEYS))?;
        // The policy's pattern was read as the subscription setting of the same name.
        let Some(Value::Text(pattern)) = settings.get(PATTERN).cloned() else {
            return Err(D::Error::missing_field(PATTERN));
        };
        settings.set(PATTERN, None);
        Ok(Self { name, pattern, precedence, settings })
    }
}

impl<'de> Deserialize<'de> for DeclaredStandalone {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (table, source, _) = from.deserialize_map(TableOf(&STANDALONE_KEYS))?;
        if source.topic.is_empty() {
            return Err(D::Error::missing_field(TOPIC));
        }
        let DeclaredTopic { name, settings, annotations, colocate_with, declaration, .. } = table;
        Ok(Self {
            source,
            subscription: DeclaredQueue { name, settings, annotations, colocate_with, declaration },
        })
    }
}

impl<'de> Visitor<'de> for TableOf {
    type Value = (DeclaredTopic, DeclaredSource, u32);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table with a name and settings")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut declared = DeclaredTopic::default();
        let mut source = DeclaredSource::default();
        let mut precedence = 0;
        let mut seen = Vec::new();
        while let Some(key) = map.next_key_seed(KeyOf(self.0))? {
            if seen.contains(&key) {
                return Err(M::Error::duplicate_field(key));
            }
            seen.push(key);
            match key {
                NAME => declared.name = map.next_value()?,
                ANNOTATIONS => declared.annotations = map.next_value()?,
                DECLARATION => {
                    let form: Option<DeclarationForm> = map.next_value()?;
                    declared.declaration =
                        form.map(|form| form.parse()).transpose().map_err(M::Error::custom)?;
                }
                SUBSCRIPTION => declared.subscriptions = map.next_value()?,
                BINDING => declared.bindings = map.next_value()?,
                COLOCATE_WITH => declared.colocate_with = map.next_value()?,
                EXTERNAL => declared.is_external = map.next_value()?,
                PRECEDENCE => precedence = map.next_value()?,
                TOPIC => source.topic = map.next_value()?,
                TOPIC_NAMESPACE => source.namespace = map.next_value()?,
                _ => {
                    let setting = SETTINGS.iter().find(|setting| setting.key == key);
                    let kind = setting.expect("all other keys are those of settings").kind;
                    declared.settings.set(key, map.next_value_seed(kind)?);
                }
            }
        }
        if seen.contains(&NAME) {
            Ok((declared, source, precedence))
        } else {
            Err(M::Error::missing_field(NAME))
        }
    }
}

impl<'de> DeserializeSeed<'de> for KeyOf {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<&'static str, D::Error> {
        let key = String::deserialize(from)?;
        let singular = match key.as_str() {
            "policies" => Some(super::POLICY),
            "queues" | "topics" | "subscriptions" | "bindings" | "schedules" => key.strip_suffix('s'),
            _ => None,
        };
        self.0
            .iter()
            .copied()
            .find(|known| *known == singular.unwrap_or(&key))
            .ok_or_else(|| D::Error::unknown_field(&key, self.0))
    }
}

impl Serialize for DeclaredQueue {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        begin_stored(to, self)?.end()
    }
}

impl Serialize for DeclaredPolicy {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut table = begin_table(to, &self.name, &self.settings)?;
        table.serialize_entry(PATTERN, &self.pattern)?;
        table.serialize_entry(PRECEDENCE, &self.precedence)?;
        table.end()
    }
}

impl Serialize for DeclaredStandalone {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut table = begin_stored(to, &self.subscription)?;
        table.serialize_entry(TOPIC, &self.source.topic)?;
        if !self.source.namespace.is_empty() {
            table.serialize_entry(TOPIC_NAMESPACE, &self.source.namespace)?;
        }
        table.end()
    }
}

impl Serialize for DeclaredTopic {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self { name, settings, annotations, colocate_with, declaration, .. } = self.alone();
        let mut table =
            begin_stored(to, &DeclaredQueue { name, settings, annotations, colocate_with, declaration })?;
        if self.is_external {
            table.serialize_entry(EXTERNAL, &true)?;
        }
        if !self.subscriptions.is_empty() {
            table.serialize_entry(SUBSCRIPTION, &self.subscriptions)?;
        }
        if !self.bindings.is_empty() {
            table.serialize_entry(BINDING, &self.bindings)?;
        }
        table.end()
    }
}

fn begin_table<S: Serializer>(
    to: S,
    name: &str,
    settings: &SettingValues,
) -> Result<S::SerializeMap, S::Error> {
    let mut table = to.serialize_map(None)?;
    table.serialize_entry(NAME, name)?;
    for (setting, value) in settings.iter() {
        table.serialize_entry(setting.key, value)?;
    }
    Ok(table)
}

/// Begins the table of a queue, topic or subscription with the keys that they share.
fn begin_stored<S: Serializer>(to: S, one: &DeclaredQueue) -> Result<S::SerializeMap, S::Error> {
    let mut table = begin_table(to, &one.name, &one.settings)?;
    if let Some(annotations) = &one.annotations {
        table.serialize_entry(ANNOTATIONS, annotations)?;
    }
    if let Some(declaration) = &one.declaration {
        table.serialize_entry(DECLARATION, &DeclarationForm::of(declaration))?;
    }
    if let Some(neighbour) = &one.colocate_with {
        table.serialize_entry(COLOCATE_WITH, neighbour)?;
    }
    Ok(table)
}
