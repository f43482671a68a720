//! The settings of a topic by Kafka's names.

use std::collections::BTreeMap;

use phalanx_client::{Extended, TopicSettings};
use serde::{Deserialize, Serialize};

use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::{BATCH_BYTES_MAX, MIB};

/// Longest value of a setting, bytes.
const VALUE_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy)]
pub(crate) enum ValueType {
    Boolean,
    /// With its lowest value.
    Long(i64),
    Double,
    OneOf(&'static [&'static str]),
    /// Of these words; of any if there are none.
    List(&'static [&'static str]),
}
use ValueType::{Boolean, Double, List, Long, OneOf};

const FOREVER: &str = "9223372036854775807";

/// Name, default and type. Those that no function of this file reads are kept and shown, and do nothing.
pub(crate) const KNOWN: &[(&str, &str, ValueType)] = &[
    ("cleanup.policy", "delete", List(&["delete", "compact"])),
    ("compression.gzip.level", "-1", Long(-1)),
    ("compression.lz4.level", "9", Long(1)),
    ("compression.type", "producer", OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"])),
    ("compression.zstd.level", "3", Long(i64::MIN)),
    ("delete.retention.ms", "86400000", Long(0)),
    ("file.delete.delay.ms", "60000", Long(0)),
    ("flush.messages", "1", Long(1)),
    ("flush.ms", "0", Long(0)),
    ("follower.replication.throttled.replicas", "", List(&[])),
    ("index.interval.bytes", "4096", Long(0)),
    ("leader.replication.throttled.replicas", "", List(&[])),
    ("local.retention.bytes", "-2", Long(-2)),
    ("local.retention.ms", "-2", Long(-2)),
    ("max.compaction.lag.ms", FOREVER, Long(1)),
    ("max.message.bytes", "1048588", Long(0)),
    ("message.downconversion.enable", "true", Boolean),
    ("message.format.version", "3.0-IV1", List(&[])),
    ("message.timestamp.after.max.ms", FOREVER, Long(0)),
    ("message.timestamp.before.max.ms", FOREVER, Long(0)),
    ("message.timestamp.difference.max.ms", FOREVER, Long(0)),
    ("message.timestamp.type", "CreateTime", OneOf(&["CreateTime", "LogAppendTime"])),
    ("min.cleanable.dirty.ratio", "0.5", Double),
    ("min.compaction.lag.ms", "0", Long(0)),
    ("min.insync.replicas", "2", Long(1)),
    ("phalanx.messages", "false", Boolean),
    ("preallocate", "false", Boolean),
    ("remote.storage.enable", "false", Boolean),
    ("retention.bytes", "-1", Long(i64::MIN)),
    ("retention.ms", "604800000", Long(-1)),
    ("segment.bytes", "1073741824", Long(14)),
    ("segment.index.bytes", "10485760", Long(4)),
    ("segment.jitter.ms", "0", Long(0)),
    ("segment.ms", "604800000", Long(1)),
    ("unclean.leader.election.enable", "false", Boolean),
];

/// The settings that were given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicConfigs(BTreeMap<String, String>);

impl TopicConfigs {
    /// Shows the settings of a topic that another program has created.
    pub(super) fn of_native(settings: &Extended<TopicSettings>) -> Self {
        let (policy, time, bytes) = match (settings.extra.key_ttl, settings.extra.compacted_bytes) {
            _ if !settings.compact => ("delete", settings.retain, settings.retain_bytes),
            (None, None) => ("compact", settings.retain, settings.retain_bytes),
            (time, bytes) => ("compact,delete", time, bytes),
        };
        let is_kept = bytes.is_some() || settings.compact;
        let retention_ms = time.map_or(if is_kept { -1 } else { 0 }, |time| time.as_millis() as i64);
        let given = [
            ("cleanup.policy", policy.to_owned()),
            ("max.message.bytes", settings.body_bytes_max.unwrap_or(MIB as u64).to_string()),
            ("phalanx.messages", true.to_string()),
            ("retention.bytes", bytes.map_or(-1, |bytes| bytes as i64).to_string()),
            ("retention.ms", retention_ms.to_string()),
        ];
        Self(given.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    pub(crate) fn given(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.given(name).or_else(|| Some(KNOWN.iter().find(|known| known.0 == name)?.1)).unwrap_or_default()
    }

    /// `None` restores the default.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Refusal> {
        let invalid = |why| Refusal::new(ErrorCode::InvalidConfig, why);
        let known = KNOWN.iter().find(|known| known.0 == name);
        let (_, _, value_type) =
            known.ok_or_else(|| invalid(format!("Unknown topic config name: {name}")))?;
        match value.map(str::trim) {
            None => self.0.remove(name),
            Some(value) if value_type.allows(value) => self.0.insert(name.to_owned(), value.to_owned()),
            Some(value) => return Err(invalid(format!("Invalid value {value} for configuration {name}"))),
        };
        Ok(())
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.get("cleanup.policy").contains("compact")
    }

    pub(crate) fn has_append_time(&self) -> bool {
        self.get("message.timestamp.type") == "LogAppendTime"
    }

    pub(crate) fn batch_bytes_max(&self) -> usize {
        self.limit("max.message.bytes").min(BATCH_BYTES_MAX as u64) as usize
    }

    /// Whether consumers from before Kafka 0.11 are served.
    pub(crate) fn converts_down(&self) -> bool {
        self.get("message.downconversion.enable").eq_ignore_ascii_case("true")
    }

    pub(super) fn wants_messages(&self) -> bool {
        self.get("phalanx.messages").eq_ignore_ascii_case("true")
    }

    /// Whether records go for their age or size, and can be deleted.
    pub(crate) fn deletes(&self) -> bool {
        self.get("cleanup.policy").contains("delete")
    }

    /// A negative one means no limit.
    pub(super) fn limit(&self, name: &str) -> u64 {
        self.get(name).parse().unwrap_or(u64::MAX)
    }
}

impl ValueType {
    /// The number of the type in `DescribeConfigs`.
    pub(crate) fn code(self) -> i8 {
        match self {
            Boolean => 1,
            OneOf(_) => 2,
            Long(_) => 5,
            Double => 6,
            List(_) => 7,
        }
    }

    fn allows(self, value: &str) -> bool {
        value.len() <= VALUE_BYTES_MAX
            && match self {
                Boolean => value.to_ascii_lowercase().parse::<bool>().is_ok(),
                Long(lowest) => value.parse::<i64>().is_ok_and(|number| number >= lowest),
                Double => value.parse::<f64>().is_ok(),
                OneOf(words) => words.contains(&value),
                List(words) => words.is_empty() || value.split(',').all(|word| words.contains(&word.trim())),
            }
    }
}
