//! The definition of a topic in a file for `apply`.

use std::collections::BTreeMap;

use phalanx_client::TopicSettings;
use phalanx_formats::settings::Setting;
use phalanx_gateway::catalog_objects::{OVERLAY_KEY, Overlay};
use phalanx_gateway::objects::{ObjectError, Spec};
use serde_json::Value as Json;

use crate::api::topics::check_count;
use crate::codec::messages::CreatableTopicConfig;

pub(super) const PARTITIONS: &str = "partitions";
pub(super) const CONFIGS: &str = "configs";
pub(super) const INHERITED: &str = "inherited";

#[derive(Default)]
pub(super) struct TopicSpec {
    /// The partition count. `None` keeps that of an existing topic, and gives a new one the default.
    pub(super) partitions: Option<i32>,
    pub(super) configs: Vec<CreatableTopicConfig>,
    /// The names of the configs that were inherited from the gateway's defaults.
    pub(super) inherited: Vec<String>,
    /// The native settings that operators have overridden, by partition.
    pub(super) overlays: BTreeMap<i32, Overlay>,
}

impl TopicSpec {
    pub(super) fn parse(spec: &Spec) -> Result<Self, ObjectError> {
        let mut parsed = Self::default();
        for (key, value) in spec {
            match (key.as_str(), value) {
                (PARTITIONS, _) => {
                    let count = text_of(value).parse().unwrap_or(0);
                    check_count(count)?;
                    parsed.partitions = Some(count);
                }
                (CONFIGS, Json::Object(table)) => parsed.configs = configs_of(table),
                (INHERITED, Json::Array(names)) => parsed.inherited = names.iter().map(text_of).collect(),
                (OVERLAY_KEY, Json::Object(table)) => {
                    for (partition, overlay) in table {
                        let no_number = |_| {
                            ObjectError::Invalid(format!("{key}.{partition}: expected a partition's number"))
                        };
                        let partition: u16 = partition.parse().map_err(no_number)?;
                        parsed.overlays.insert(
                            partition.into(),
                            Overlay::parse(overlay, Setting::is_of::<TopicSettings>)?,
                        );
                    }
                }
                _ => {
                    return Err(ObjectError::Invalid(format!(
                        "{key}: a topic has only {PARTITIONS}, the list {INHERITED}, and the tables \
                         {CONFIGS} and {OVERLAY_KEY}"
                    )));
                }
            }
        }
        for name in &parsed.inherited {
            if parsed.configs.iter().all(|config| config.name != *name) {
                return Err(ObjectError::Invalid(format!("{INHERITED}: {CONFIGS} has no {name}")));
            }
        }
        Ok(parsed)
    }
}

/// Flattens a table of configs. In TOML, an unquoted `retention.ms` is a nested table.
fn configs_of(table: &Spec) -> Vec<CreatableTopicConfig> {
    let mut configs = Vec::new();
    let mut tables = vec![(String::new(), table)];
    while let Some((prefix, table)) = tables.pop() {
        for (key, value) in table {
            match value {
                Json::Object(inner) => tables.push((format!("{prefix}{key}."), inner)),
                _ => configs.push(CreatableTopicConfig {
                    name: format!("{prefix}{key}"),
                    value: Some(text_of(value)),
                }),
            }
        }
    }
    configs
}

fn text_of(value: &Json) -> String {
    let scalar = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match value {
        Json::Array(items) => items.iter().map(scalar).collect::<Vec<_>>().join(","),
        _ => scalar(value),
    }
}
