//! Preserves the settings that a file cannot have meant to reset, because they are newer than the file (ADR
//! 0052).

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::QueueSettings;
use phalanx_formats::settings::{SETTINGS, Setting, SettingValues};
use phalanx_gateway::catalog_objects::OVERLAY_KEY;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use serde_json::Value;

use super::declaration::DECLARATION;
use super::overlays::overlay_level;
use super::queue::DEAD_LETTER;
use super::{AppliedSettings, ResourceFile, ResourceKind};

/// The key with which a file says up to which feature level it knows the settings.
pub const KNOWN_LEVEL: &str = "known_level";

/// A setting that stays although the file omits it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptSetting {
    /// The kind of the resource or object, as plans show it.
    pub kind: String,
    /// The name of the resource or object.
    pub name: String,
    /// The key of the setting.
    pub key: &'static str,
}

/// The newest feature level that the keys of a file show, also those with an empty value.
pub fn level_of_keys(file: &Value) -> u32 {
    highest(file, &|key, value| match key {
        "namespace" => 1,
        "queue" => level_of_tables(ResourceKind::Queue, value),
        "topic" => level_of_tables(ResourceKind::Topic, value),
        "namespaces" => level_of_keys(value).max(Feature::FileSections.level()),
        KNOWN_LEVEL => value.as_u64().map_or(1, |level| u32::try_from(level).unwrap_or(u32::MAX)),
        _ => level_of_tables(ResourceKind::Queue, value).max(Feature::FileSections.level()),
    })
}

fn level_of_tables(kind: ResourceKind, tables: &Value) -> u32 {
    highest(tables, &|key, value| match key {
        "annotations" => Feature::BaseSettings.level(),
        DECLARATION => Feature::Declarations.level(),
        "colocate_with" | "external" => Feature::FileSections.level(),
        // The gateways write these tables, so an older command line exports newer settings in them.
        _ if key.starts_with(OVERLAY_KEY) => 1,
        _ => match SETTINGS.iter().find(|setting| setting.key == key) {
            Some(setting) => level_of(kind, setting),
            None => level_of_tables(ResourceKind::Subscription, value),
        },
    })
}

/// The highest level of the entries of a table, or of a list of tables.
fn highest(tables: &Value, level: &dyn Fn(&str, &Value) -> u32) -> u32 {
    match tables {
        Value::Array(list) => list.iter().map(|table| highest(table, level)).fold(1, u32::max),
        Value::Object(table) => table.iter().map(|(key, value)| level(key, value)).fold(1, u32::max),
        _ => 1,
    }
}

pub(super) fn level_of(kind: ResourceKind, setting: &Setting) -> u32 {
    // Topics got this setting later than queues.
    if kind == ResourceKind::Topic && setting.key == "expires" {
        Feature::FileSections.level()
    } else {
        setting.level
    }
}

/// Whether a setting that stays while the others change from `stored` to `others` makes messages get
/// discarded sooner.
fn discards(setting: &Setting, stored: &SettingValues, others: &SettingValues) -> bool {
    let ttl = |settings: &SettingValues| settings.to::<QueueSettings>().ttl;
    match setting.key {
        "count_all_deliveries"
        | "dead_letter_on"
        | "key_ttl"
        | "compacted_bytes"
        | "message_ttl"
        | "expires" => true,
        "ttl_retroactive" => ttl(others).is_some_and(|new| ttl(stored).is_none_or(|old| new <= old)),
        "ready_max" | "ready_bytes_max" | "ready_max_zero" | "ready_bytes_max_zero" => {
            others.to::<QueueSettings>().to_wire().overflow() != v1::Overflow::Reject
        }
        _ => false,
    }
}

/// Whether a queue belongs to SQS. Files declare those as native queues, and they may have no annotation.
fn is_of_sqs(name: &str, settings: &SettingValues) -> bool {
    (name.ends_with(".fifo") && settings.get("count_all_deliveries").is_some())
        || settings.to::<QueueSettings>().to_wire().fair_by == "sqs-tenant"
}

impl ResourceFile {
    /// Makes an export declare its level, so that removing a setting's line later resets that setting.
    /// Released command lines reject the key, so it is only written to exports that they cannot read anyway.
    pub fn declare_level(&mut self) {
        let all = self.settings_mut();
        let level = all.values().flat_map(|settings| settings.iter()).map(|(setting, _)| setting.level).max();
        drop(all);
        let objects = self.objects.values().flat_map(BTreeMap::values).flatten();
        let level = level.max(objects.filter_map(|object| overlay_level(&object.spec)).max());
        self.known_level = level.filter(|level| *level > Feature::FileSections.level());
    }

    /// Copies from `current` the settings that this file cannot express. `exported` is what an export would
    /// contain of `current`. Returns the settings that are kept because the file does not know them, with
    /// their levels.
    pub fn keep_unknown(
        &mut self,
        mut current: Self,
        mut exported: Self,
        of_gateways: &BTreeSet<String>,
        applied: &AppliedSettings,
    ) -> Vec<(KeptSetting, u32)> {
        let known_level = self.known_level.unwrap_or(1);
        let is_level_inferred = self.is_level_inferred;
        let is_export = self.is_export;
        let current = current.settings_mut();
        let exported = exported.settings_mut();
        let mut kept = Vec::new();
        for (id, wanted) in self.settings_mut() {
            let Some(stored) = current.get(&id) else { continue };
            let lacks_target =
                is_export && exported.get(&id).is_some_and(|all| all.get(DEAD_LETTER).is_none());
            let may_know_more =
                is_level_inferred && !of_gateways.contains(&id.1) && !is_of_sqs(&id.1, stored);
            for (setting, value) in stored.iter() {
                let level = level_of(id.0, setting);
                let is_unknown = level > known_level
                    && !applied.has(id.0.noun(), &id.1, setting.key)
                    && !(may_know_more && discards(setting, stored, wanted));
                let is_left_out = lacks_target && setting.key == DEAD_LETTER;
                if (is_unknown || is_left_out) && wanted.get(setting.key).is_none() {
                    wanted.set(setting.key, Some(value.clone()));
                    let one =
                        KeptSetting { kind: id.0.noun().to_owned(), name: id.1.clone(), key: setting.key };
                    kept.extend(is_unknown.then_some((one, level)));
                }
            }
        }
        kept
    }

    pub(super) fn settings_mut(&mut self) -> BTreeMap<(ResourceKind, String), &mut SettingValues> {
        let mut all = BTreeMap::new();
        for queue in &mut self.queues {
            all.insert((ResourceKind::Queue, queue.name.clone()), &mut queue.settings);
        }
        for topic in &mut self.topics {
            for one in &mut topic.subscriptions {
                all.insert(
                    (ResourceKind::Subscription, format!("{}/{}", topic.name, one.name)),
                    &mut one.settings,
                );
            }
            if !topic.is_external {
                all.insert((ResourceKind::Topic, topic.name.clone()), &mut topic.settings);
            }
        }
        for one in self.standalone.iter_mut().map(|one| &mut one.subscription) {
            all.insert((ResourceKind::Subscription, format!("/{}", one.name)), &mut one.settings);
        }
        for policy in &mut self.policies {
            all.insert((ResourceKind::Policy, policy.name.clone()), &mut policy.settings);
        }
        all
    }
}
