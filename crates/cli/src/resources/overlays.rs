//! The native settings in the definitions of gateways' objects.

use std::collections::BTreeMap;

use phalanx_formats::settings::{SETTINGS, Setting, SettingValues};
use phalanx_gateway::catalog_objects::OVERLAY_KEY;
use phalanx_gateway::objects::{Definition, Spec};
use phalanx_levels::Feature;
use serde::de::DeserializeSeed as _;
use serde_json::{Value, json};

use super::{AppliedSettings, KeptSetting, ResourceFile, kind_path};

/// A table of native settings, with the keys that lead to it.
type OverlayTable<'a> = (Vec<&'a str>, &'a Spec);

/// Parses each table of native settings. Invalid values are skipped here, and rejected by the gateway.
pub fn overlay_settings(spec: &Spec) -> Vec<SettingValues> {
    let mut all = Vec::new();
    for (_, table) in tables(spec) {
        let mut values = SettingValues::default();
        for (setting, value) in entries(table) {
            values.set(setting.key, setting.kind.deserialize(value).ok().flatten());
        }
        all.push(values);
    }
    all
}

/// The highest feature level among the native settings of `spec`.
pub(super) fn overlay_level(spec: &Spec) -> Option<u32> {
    tables(spec).into_iter().flat_map(|(_, table)| entries(table)).map(|(setting, _)| setting.level).max()
}

impl ResourceFile {
    /// As [`Self::keep_unknown`], for the objects of one protocol.
    pub fn keep_unknown_overlays(
        &mut self,
        protocol: &str,
        current: &[Definition],
        applied: &AppliedSettings,
    ) -> Vec<(KeptSetting, u32)> {
        let known_level = self.known_level.unwrap_or(Feature::FileSections.level());
        let mut kept = Vec::new();
        for (kind, objects) in self.objects.get_mut(protocol).into_iter().flatten() {
            let of_kind = current.iter().filter(|one| one.kind == *kind);
            let specs: BTreeMap<&str, &Spec> = of_kind.map(|one| (one.name.as_str(), &one.spec)).collect();
            let kind = kind_path(protocol, kind);
            for object in objects {
                let Some(stored) = specs.get(object.name.as_str()).copied() else { continue };
                for (path, table) in tables(stored) {
                    for (setting, value) in entries(table).filter(|(setting, _)| setting.level > known_level)
                    {
                        if applied.has(&kind, &object.name, setting.key) {
                            continue;
                        }
                        let Some(wanted) = table_at(&mut object.spec, &path) else { continue };
                        if wanted.contains_key(setting.key) {
                            continue;
                        }
                        wanted.insert(setting.key.to_owned(), value.clone());
                        let one =
                            KeptSetting { kind: kind.clone(), name: object.name.clone(), key: setting.key };
                        kept.push((one, setting.level));
                    }
                }
            }
        }
        kept
    }
}

/// An object may have a second table for its dead letters, and a Kafka topic has one for each partition.
fn tables(spec: &Spec) -> Vec<OverlayTable<'_>> {
    let mut all = Vec::new();
    for (key, value) in spec.iter().filter(|(key, _)| key.starts_with(OVERLAY_KEY)) {
        let Some(table) = value.as_object() else { continue };
        all.push((vec![key.as_str()], table));
        for (partition, inner) in table.iter().filter(|(partition, _)| partition.parse::<u32>().is_ok()) {
            all.extend(inner.as_object().map(|inner| (vec![key.as_str(), partition.as_str()], inner)));
        }
    }
    all
}

fn entries(table: &Spec) -> impl Iterator<Item = (&'static Setting, &Value)> {
    SETTINGS.iter().filter_map(move |setting| Some((setting, table.get(setting.key)?)))
}

/// Creates the table if it is missing. `None`: something else is in its place.
fn table_at<'a>(mut table: &'a mut Spec, path: &[&str]) -> Option<&'a mut Spec> {
    for key in path {
        let inner = table.entry(*key).or_insert(Value::Null);
        if inner.is_null() {
            *inner = json!({});
        }
        table = inner.as_object_mut()?;
    }
    Some(table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::level_of_keys;

    #[test]
    fn a_newer_native_setting_of_an_object_does_not_make_an_older_export_newer() {
        let queue = json!({ "name": "q", "phalanx": { "refuses_forwarded": "" } });
        let keys = json!({ "servicebus": { "queue": [queue] } });
        assert_eq!(level_of_keys(&keys), Feature::FileSections.level());
        let mut file: ResourceFile = serde_json::from_str(&keys.to_string()).unwrap();
        let current = [Definition::new("queue", "q", file.objects["servicebus"]["queue"][0].spec.clone())];
        assert!(file.keep_unknown_overlays("servicebus", &current, &AppliedSettings::default()).is_empty());
    }

    #[test]
    fn an_object_loses_the_native_setting_whose_line_is_deleted() {
        let file = |table: Value| -> ResourceFile {
            let keys = json!({ "kafka": { "topic": [{ "name": "t", "phalanx": table }] } });
            serde_json::from_str(&keys.to_string()).unwrap()
        };
        let first = file(json!({ "refuses_forwarded": true }));
        let current = [Definition::new("topic", "t", first.objects["kafka"]["topic"][0].spec.clone())];
        assert!(
            file(json!({})).keep_unknown_overlays("kafka", &current, &AppliedSettings::of(&first)).is_empty()
        );
    }

    #[test]
    fn an_object_keeps_only_the_native_settings_that_are_newer_than_the_file() {
        let forms: [fn(Value) -> Value; 3] = [
            |table| json!({ "phalanx": table }),
            |table| json!({ "phalanx_dead_letters": table }),
            |table| json!({ "phalanx": { "3": table } }),
        ];
        for form in forms {
            let stored = form(json!({ "refuses_forwarded": true, "length_max": 5 }));
            let current = [Definition::new("topic", "t", stored.as_object().unwrap().clone())];
            for (level, expected) in [(9, form(json!({ "refuses_forwarded": true }))), (10, json!({}))] {
                let text =
                    json!({ "known_level": level, "kafka": { "topic": [{ "name": "t" }] } }).to_string();
                let mut file: ResourceFile = serde_json::from_str(&text).unwrap();
                file.keep_unknown_overlays("kafka", &current, &AppliedSettings::default());
                assert_eq!(json!(file.objects["kafka"]["topic"][0].spec), expected);
                file.declare_level();
                assert_eq!(file.known_level, (level == 9).then_some(10));
            }
        }
    }
}
