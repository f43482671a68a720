//! Each setting of a topic, with what it does here. The guide's table is made from this one.

use Effect::{AsInKafka, Different, Irrelevant, Own, Refused};
use ValueType::{Boolean, List, Long, OneOf, Ratio};

/// Longest value of a setting, bytes.
const VALUE_BYTES_MAX: usize = 1024;
pub(super) const FOREVER: &str = "9223372036854775807";

#[derive(Clone, Copy)]
pub(crate) enum ValueType {
    Boolean,
    /// With its lowest value.
    Long(i64),
    Ratio,
    OneOf(&'static [&'static str]),
    /// Of these words; of any if there are none.
    List(&'static [&'static str]),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    AsInKafka,
    /// It has its effect, but for this.
    Different(&'static str),
    /// Kafka does not have it.
    Own(&'static str),
    /// It is kept and read back, and changes nothing for records, for this reason.
    Irrelevant(&'static str),
    /// Only its default is taken, for this reason.
    Refused(&'static str),
}

const POLICY: Effect = Different("`compact` is refused for a topic that was created without it");
const RETENTION: Effect = Different("time counts from the arrival of a record, and there are no segments");
const SIZE: Effect = Different("a batch has at most 16 MiB");
const MAJORITY: Effect = Different("a majority must always have a record, and a higher number is refused");
const MESSAGES: Effect = Own("`true` stores each record as a message, for other programs");
const TIERS: Effect = Refused("there is no tiered storage");
const CODECS: Effect = Irrelevant("consumers get the same records, in the producer's codec or in none");
const FORMAT: Effect = Irrelevant("Kafka ignores it, too");
const NO_CLEANER: Effect = Irrelevant("compaction goes by time alone");
const NO_FILES: Effect = Irrelevant("a partition has no files of its own");
const NO_LOSS: Effect = Irrelevant("a replica that lacks acknowledged records never leads");
const NO_MOVES: Effect = Irrelevant("the cluster moves replicas itself");
const NO_TIERS: Effect = Irrelevant("it needs tiered storage");
const SYNCED: Effect = Irrelevant("each record is synced before it is acknowledged");

/// Name, default, type and effect.
pub(crate) type Known = (&'static str, &'static str, ValueType, Effect);

/// Those of Kafka 3.9, by name.
pub(crate) const KNOWN: &[Known] = &[
    ("cleanup.policy", "delete", List(&["delete", "compact"]), POLICY),
    ("compression.gzip.level", "-1", Long(-1), CODECS),
    ("compression.lz4.level", "9", Long(1), CODECS),
    (
        "compression.type",
        "producer",
        OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        CODECS,
    ),
    ("compression.zstd.level", "3", Long(i64::MIN), CODECS),
    ("delete.retention.ms", "86400000", Long(0), RETENTION),
    ("file.delete.delay.ms", "60000", Long(0), NO_FILES),
    ("flush.messages", "1", Long(1), SYNCED),
    ("flush.ms", "0", Long(0), SYNCED),
    ("follower.replication.throttled.replicas", "", List(&[]), NO_MOVES),
    ("index.interval.bytes", "4096", Long(0), NO_FILES),
    ("leader.replication.throttled.replicas", "", List(&[]), NO_MOVES),
    ("local.retention.bytes", "-2", Long(-2), NO_TIERS),
    ("local.retention.ms", "-2", Long(-2), NO_TIERS),
    ("max.compaction.lag.ms", FOREVER, Long(1), RETENTION),
    ("max.message.bytes", "1048588", Long(0), SIZE),
    ("message.downconversion.enable", "true", Boolean, AsInKafka),
    ("message.format.version", "3.0-IV1", List(&[]), FORMAT),
    ("message.timestamp.after.max.ms", FOREVER, Long(0), AsInKafka),
    ("message.timestamp.before.max.ms", FOREVER, Long(0), AsInKafka),
    ("message.timestamp.difference.max.ms", FOREVER, Long(0), AsInKafka),
    ("message.timestamp.type", "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), AsInKafka),
    ("min.cleanable.dirty.ratio", "0.5", Ratio, NO_CLEANER),
    ("min.compaction.lag.ms", "0", Long(0), RETENTION),
    ("min.insync.replicas", "2", Long(1), MAJORITY),
    ("phalanx.messages", "false", Boolean, MESSAGES),
    ("preallocate", "false", Boolean, NO_FILES),
    ("remote.log.copy.disable", "false", Boolean, NO_TIERS),
    ("remote.log.delete.on.disable", "false", Boolean, NO_TIERS),
    ("remote.storage.enable", "false", Boolean, TIERS),
    ("retention.bytes", "-1", Long(i64::MIN), RETENTION),
    ("retention.ms", "604800000", Long(-1), RETENTION),
    ("segment.bytes", "1073741824", Long(14), RETENTION),
    ("segment.index.bytes", "10485760", Long(4), NO_FILES),
    ("segment.jitter.ms", "0", Long(0), NO_FILES),
    ("segment.ms", "604800000", Long(1), RETENTION),
    ("unclean.leader.election.enable", "false", Boolean, NO_LOSS),
];

pub(crate) fn find(name: &str) -> Option<&'static Known> {
    KNOWN.iter().find(|known| known.0 == name)
}

impl Effect {
    pub(crate) fn text(self) -> String {
        match self {
            AsInKafka => "as in Kafka".to_owned(),
            Different(how) => format!("as in Kafka, but {how}"),
            Own(what) => what.to_owned(),
            Irrelevant(why) => format!("only kept: {why}"),
            Refused(why) => format!("refused: {why}"),
        }
    }
}

impl ValueType {
    /// The number of the type in `DescribeConfigs`.
    pub(crate) fn code(self) -> i8 {
        match self {
            Boolean => 1,
            OneOf(_) => 2,
            Long(_) => 5,
            Ratio => 6,
            List(_) => 7,
        }
    }

    pub(super) fn allows(self, value: &str) -> bool {
        value.len() <= VALUE_BYTES_MAX
            && match self {
                Boolean => value.to_ascii_lowercase().parse::<bool>().is_ok(),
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
        let mut rows: Vec<(Effect, Vec<&str>)> = Vec::new();
        for (name, .., effect) in KNOWN {
            match rows.iter_mut().find(|row| row.0 == *effect) {
                Some(row) => row.1.push(name),
                None => rows.push((*effect, vec![name])),
            }
        }
        rows.sort_by_key(|row| matches!(row.0, Irrelevant(_)));
        let row = |(effect, names): &(Effect, Vec<&str>)| {
            format!("| `{}` | {} |\n", names.join("`, `"), effect.text())
        };
        let table: String = rows.iter().map(row).collect();
        let guide = std::fs::read_to_string("../../docs/protocols/kafka.md").unwrap();
        assert!(guide.contains(&format!("|---|\n{table}\n")), "the table of settings must be:\n{table}");
    }
}
