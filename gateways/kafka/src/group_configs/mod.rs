//! Group configs, which any gateway can read and change.
//!
//! The configs of a group are one record in the catalog. As in Kafka, they can be set before the group
//! exists, and they outlive it.

mod broker;
pub(crate) mod known;
mod values;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use phalanx_client::{Client, Error, Record, Records};
use phalanx_gateway::{RecordMirror, RecordTable};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

pub(crate) use self::broker::GroupSettings;
use self::known::Known;
pub(crate) use self::values::{GroupConfig, MemberTiming, OffsetReset};
use crate::codec::ErrorCode;
use crate::config::Settings;
use crate::error::Refusal;

/// The kind of the catalog records. Their key is a digest, since a group id can be any long string.
const KIND: &str = "~gateway.kafka.group";
/// Maximum attempts to change configs that others change concurrently.
const ATTEMPTS_MAX: usize = 8;

/// The values that were set, by name.
pub(crate) type GivenConfigs = BTreeMap<String, String>;

pub(crate) struct GroupConfigs {
    pub(crate) known: Arc<[Known]>,
    defaults: GroupConfig,
    records: Records,
    mirror: RecordMirror<ConfigTable>,
}

/// The value of a catalog record, as JSON. This is a stored format: fields may only be added.
#[derive(Serialize, Deserialize)]
struct ConfigRow {
    group: String,
    configs: GivenConfigs,
}

struct ConfigTable {
    known: Arc<[Known]>,
    by_group: HashMap<String, GroupConfig>,
    group_by_key: HashMap<String, String>,
}

impl GroupConfigs {
    pub(crate) fn new(settings: &Settings, own: &Client) -> Self {
        let known: Arc<[Known]> = known::all(settings).into();
        Self {
            defaults: GroupConfig::new(&known, &GivenConfigs::new()),
            records: own.records(),
            mirror: RecordMirror::new(own.records(), KIND, ConfigTable::new(&known)),
            known,
        }
    }

    /// The cached configs of a group, which may be slightly stale, or the defaults until the gateway has
    /// loaded them. Call [`Self::sync`] before an irreversible decision.
    pub(crate) fn get(&self, group: &str) -> GroupConfig {
        self.mirror.read().by_group.get(group).unwrap_or(&self.defaults).clone()
    }

    /// Waits until [`Self::get`] has all changes that were acknowledged before this call.
    pub(crate) async fn sync(&self) -> Result<(), Refusal> {
        self.mirror.sync().await.map_err(|error| Refusal::new(ErrorCode::RequestTimedOut, error.to_string()))
    }

    /// The sorted ids of the groups that currently have configs.
    pub(crate) async fn groups(&self) -> Result<Vec<String>, Refusal> {
        self.sync().await?;
        let mut groups: Vec<String> = self.mirror.read().by_group.keys().cloned().collect();
        groups.sort_unstable();
        Ok(groups)
    }

    /// Reads a group's explicitly set configs from the catalog, with the version of their record (0 if none).
    pub(crate) async fn read(&self, group: &str) -> Result<(GivenConfigs, u64), Error> {
        match self.records.get(KIND, &hex_digest(group)).await? {
            Some(record) => Ok((decode_row(&record)?.configs, record.version)),
            None => Ok((GivenConfigs::new(), 0)),
        }
    }

    /// Applies `edit` to a group's configs, then validates and stores them. Retries on a version conflict, so
    /// `edit` may run several times.
    pub(crate) async fn change(
        &self,
        group: &str,
        only_validates: bool,
        edit: impl Fn(&mut GivenConfigs) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let key = hex_digest(group);
        for _ in 0..ATTEMPTS_MAX {
            let (before, version) = self.read(group).await?;
            let mut configs = before.clone();
            edit(&mut configs)?;
            self.check(&mut configs).map_err(|rule| Refusal::new(ErrorCode::InvalidConfig, rule))?;
            if only_validates || configs == before {
                return Ok(());
            }
            let stored = if configs.is_empty() {
                self.records.delete(KIND, &key, Some(version)).await
            } else {
                let row = ConfigRow { group: group.to_owned(), configs };
                let value = serde_json::to_vec(&row).expect("a row has only strings");
                self.records.put(KIND, &key, value, Some(version)).await.map(drop)
            };
            match stored {
                Ok(()) => return self.sync().await,
                Err(Error::VersionMismatch { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(Refusal::new(ErrorCode::RequestTimedOut, "the group's configs were changed concurrently: retry"))
    }

    /// Keeps [`Self::get`] in step with the records. Never returns.
    pub(crate) async fn follow(&self) {
        self.mirror.follow().await;
    }

    fn find(&self, name: &str) -> Option<&Known> {
        self.known.iter().find(|known| known.name == name)
    }

    /// Validates the configs, and converts each value to its canonical form.
    fn check(&self, configs: &mut GivenConfigs) -> Result<(), String> {
        for (name, value) in configs.iter_mut() {
            *value =
                self.find(name).ok_or_else(|| format!("Unknown group config name: {name}"))?.parse(value)?;
        }
        for protocol in ["consumer", "share", "streams"] {
            let timing = MemberTiming::new(&self.known, configs, protocol);
            if timing.session_timeout <= timing.heartbeat_interval {
                return Err(format!(
                    "{protocol}.session.timeout.ms must be greater than {protocol}.heartbeat.interval.ms"
                ));
            }
        }
        Ok(())
    }
}

impl ConfigTable {
    fn new(known: &Arc<[Known]>) -> Self {
        Self { known: Arc::clone(known), by_group: HashMap::new(), group_by_key: HashMap::new() }
    }
}

impl RecordTable for ConfigTable {
    fn empty(&self) -> Self {
        Self::new(&self.known)
    }

    fn put(&mut self, record: Record) {
        match decode_row(&record) {
            Ok(ConfigRow { group, configs }) => {
                self.by_group.insert(group.clone(), GroupConfig::new(&self.known, &configs));
                self.group_by_key.insert(record.key, group);
            }
            Err(error) => tracing::error!(%error, "cannot decode the configs of a group"),
        }
    }

    fn remove(&mut self, key: &str) {
        if let Some(group) = self.group_by_key.remove(key) {
            self.by_group.remove(&group);
        }
    }
}

/// The SHA-256 of a string in hex. It replaces a string that is too long for a key, and nobody can construct
/// a collision.
pub(crate) fn hex_digest(text: &str) -> String {
    digest(&SHA256, text.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn decode_row(record: &Record) -> Result<ConfigRow, Error> {
    serde_json::from_slice(&record.value)
        .map_err(|error| Error::Invalid { message: format!("the record {KIND} {}: {error}", record.key) })
}
