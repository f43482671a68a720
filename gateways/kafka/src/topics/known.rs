//! Every topic config, with its effect in Phalanx. The table in the manual is generated from this one.

use ValueType::{Boolean, GzipLevel, Int, List, Long, OneOf, Ratio, Replicas};
use phalanx_gateway::SettingEffect::{self, AsInOriginal, Different, Irrelevant, Own};
use phalanx_gateway::config::split_list;

/// Maximum bytes of a config value.
const VALUE_BYTES_MAX: usize = 1024;
/// Maximum bytes of a list of replicas. Two such lists must fit into the record of a topic.
const REPLICAS_BYTES_MAX: usize = 24 * 1024;
pub(super) const FOREVER: &str = "9223372036854775807";

#[derive(Clone, Copy)]
pub(crate) enum ValueType {
    Boolean,
    /// An integer, with its minimum and maximum.
    Int(i32, i32),
    GzipLevel,
    /// `*`, or a list of `PARTITION:BROKER`.
    Replicas,
    /// A long, with its minimum.
    Long(i64),
    Ratio,
    OneOf(&'static [&'static str]),
    /// A list of these words, or of any words if none are given.
    List(&'static [&'static str]),
}

const POLICY: SettingEffect = Different("adding `compact` compacts only later records");
const RETENTION: SettingEffect =
    Different("there are no segments, and a record's age never counts from before its arrival");
const SIZE: SettingEffect = Different("a batch has at most 16 MiB");
const MAJORITY: SettingEffect =
    Different("a majority of the replicas is always required, and a higher number only logs a warning");
const MESSAGES: SettingEffect = Own("`true` stores each record as a message, for other programs");
const BARRIER: SettingEffect =
    Own("below feature level 10, `true` makes the end of a partition wait for open transactions");
const TIERS: SettingEffect = Different("all records stay on the nodes, which log a warning");
const CODECS: SettingEffect =
    Irrelevant("consumers get the same records, in the producer's codec or in none");
const FORMAT: SettingEffect = Irrelevant("Kafka ignores it, too");
const NO_CLEANER: SettingEffect = Irrelevant("compaction goes by time alone");
const NO_FILES: SettingEffect = Irrelevant("a partition has no files of its own");
const NO_LOSS: SettingEffect = Irrelevant("a replica that lacks acknowledged records never leads");
const NO_MOVES: SettingEffect = Irrelevant("the cluster moves replicas itself");
const NO_TIERS: SettingEffect = Irrelevant("it needs tiered storage");
const SYNCED: SettingEffect = Irrelevant("each record is synced before it is acknowledged");

/// A config's name, default, type and effect.
pub(crate) type Known = (&'static str, &'static str, ValueType, SettingEffect);

/// The topic configs of Kafka 4.4 and those that 4.0 removed, sorted by name. Each accepts the values that
/// Kafka 3.9 or 4.4 accepts.
pub(crate) const KNOWN: &[Known] = &[
    ("cleanup.policy", "delete", List(&["delete", "compact"]), POLICY),
    ("compression.gzip.level", "-1", GzipLevel, CODECS),
    ("compression.lz4.level", "9", Int(1, 17), CODECS),
    (
        "compression.type",
        "producer",
        OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        CODECS,
    ),
    ("compression.zstd.level", "3", Int(-131_072, 22), CODECS),
    ("delete.retention.ms", "86400000", Long(0), RETENTION),
    ("errors.deadletterqueue.group.enable", "false", Boolean, AsInOriginal),
    ("file.delete.delay.ms", "60000", Long(0), NO_FILES),
    ("flush.messages", "1", Long(1), SYNCED),
    ("flush.ms", "0", Long(0), SYNCED),
    ("follower.replication.throttled.replicas", "", Replicas, NO_MOVES),
    ("index.interval.bytes", "4096", Int(0, i32::MAX), NO_FILES),
    ("internal.segment.bytes", "", Int(i32::MIN, i32::MAX), NO_FILES),
    ("leader.replication.throttled.replicas", "", Replicas, NO_MOVES),
    ("local.retention.bytes", "-2", Long(-2), NO_TIERS),
    ("local.retention.ms", "-2", Long(-2), NO_TIERS),
    ("max.compaction.lag.ms", FOREVER, Long(1), RETENTION),
    ("max.decompressed.message.bytes", "2147483639", Int(1, 2_147_483_639), AsInOriginal),
    ("max.message.bytes", "1048588", Int(0, i32::MAX), SIZE),
    ("message.downconversion.enable", "true", Boolean, AsInOriginal),
    ("message.format.version", "3.0-IV1", List(&[]), FORMAT),
    ("message.timestamp.after.max.ms", FOREVER, Long(0), AsInOriginal),
    ("message.timestamp.before.max.ms", FOREVER, Long(0), AsInOriginal),
    ("message.timestamp.difference.max.ms", FOREVER, Long(0), AsInOriginal),
    ("message.timestamp.type", "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), AsInOriginal),
    ("min.cleanable.dirty.ratio", "0.5", Ratio, NO_CLEANER),
    ("min.compaction.lag.ms", "0", Long(0), RETENTION),
    ("min.insync.replicas", "2", Int(1, i32::MAX), MAJORITY),
    ("phalanx.await.transactions", "false", Boolean, BARRIER),
    ("phalanx.messages", "false", Boolean, MESSAGES),
    ("preallocate", "false", Boolean, NO_FILES),
    ("remote.copy.lag.bytes", "-1", Long(-1), NO_TIERS),
    ("remote.copy.lag.ms", "0", Long(-1), NO_TIERS),
    ("remote.log.copy.disable", "false", Boolean, NO_TIERS),
    ("remote.log.delete.on.disable", "false", Boolean, NO_TIERS),
    ("remote.storage.enable", "false", Boolean, TIERS),
    ("retention.bytes", "-1", Long(i64::MIN), RETENTION),
    ("retention.ms", "604800000", Long(-1), RETENTION),
    ("segment.bytes", "1073741824", Int(14, i32::MAX), RETENTION),
    ("segment.index.bytes", "10485760", Int(4, i32::MAX), NO_FILES),
    ("segment.jitter.ms", "0", Long(0), NO_FILES),
    ("segment.ms", "604800000", Long(1), RETENTION),
    ("unclean.leader.election.enable", "false", Boolean, NO_LOSS),
];

pub(crate) fn find(name: &str) -> Option<&'static Known> {
    KNOWN.iter().find(|known| known.0 == name)
}

/// The name of the broker config that supplies the default for this topic config.
pub(crate) fn broker_name(name: &str) -> Option<String> {
    let renamed = match name {
        "delete.retention.ms" | "max.compaction.lag.ms" | "min.compaction.lag.ms" => {
            return Some(format!("log.cleaner.{name}"));
        }
        "file.delete.delay.ms" => "log.segment.delete.delay.ms",
        "flush.messages" => "log.flush.interval.messages",
        "flush.ms" => "log.flush.interval.ms",
        "max.message.bytes" => "message.max.bytes",
        "min.cleanable.dirty.ratio" => "log.cleaner.min.cleanable.ratio",
        "segment.index.bytes" => "log.index.size.max.bytes",
        "segment.jitter.ms" => "log.roll.jitter.ms",
        "segment.ms" => "log.roll.ms",
        _ => match name.split('.').next()? {
            "compression" | "max" | "min" | "unclean" => name,
            "errors" | "follower" | "internal" | "leader" | "phalanx" => return None,
            "remote" if !name.starts_with("remote.copy.") => return None,
            _ => return Some(format!("log.{name}")),
        },
    };
    Some(renamed.to_owned())
}

impl ValueType {
    /// The number of the type in `DescribeConfigs`.
    pub(crate) fn code(self) -> i8 {
        match self {
            Boolean => 1,
            OneOf(_) => 2,
            Int(..) | GzipLevel => 3,
            Long(_) => 5,
            Ratio => 6,
            List(_) | Replicas => 7,
        }
    }

    pub(super) fn allows(self, value: &str) -> bool {
        let is_replica = |word: &str| {
            word.split_once(':').is_some_and(|(partition, broker)| {
                partition.parse::<u32>().is_ok() && broker.parse::<u32>().is_ok()
            })
        };
        let bytes_max = if matches!(self, Replicas) { REPLICAS_BYTES_MAX } else { VALUE_BYTES_MAX };
        value.len() <= bytes_max
            && match self {
                Boolean => value.to_ascii_lowercase().parse::<bool>().is_ok(),
                Int(lowest, highest) => {
                    value.parse().is_ok_and(|number| (lowest..=highest).contains(&number))
                }
                GzipLevel => matches!(value.parse(), Ok(-1 | 1..=9)),
                Replicas => value == "*" || split_list(value).all(is_replica),
                List(_) if value.is_empty() => true,
                Long(lowest) => value.parse::<i64>().is_ok_and(|number| number >= lowest),
                Ratio => value.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio)),
                OneOf(words) => words.contains(&value),
                List(words) => words.is_empty() || value.split(',').all(|word| words.contains(&word.trim())),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guide_has_every_setting_with_its_effect() {
        let mut rows: Vec<(SettingEffect, Vec<&str>)> = Vec::new();
        for (name, .., effect) in KNOWN {
            match rows.iter_mut().find(|row| row.0 == *effect) {
                Some(row) => row.1.push(name),
                None => rows.push((*effect, vec![name])),
            }
        }
        rows.sort_by_key(|row| matches!(row.0, Irrelevant(_)));
        let row = |(effect, names): &(SettingEffect, Vec<&str>)| {
            format!("| `{}` | {} |\n", names.join("`, `"), effect.text("Kafka"))
        };
        let table: String = rows.iter().map(row).collect();
        let guide = std::fs::read_to_string("../../docs/protocols/kafka-settings.md").unwrap();
        assert!(guide.contains(&format!("|---|\n{table}\n")), "the table of settings must be:\n{table}");
    }
}
