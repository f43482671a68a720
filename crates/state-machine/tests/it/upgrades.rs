//! The topics that Kafka's gateway stored at feature level 8.

use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{CommandKind, PutRecord, RaiseLevel};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;

use crate::catalog::started;
use crate::support::{Driver, Rows};

const KIND: &str = "~gateway.kafka.topic";
const TIMED: &str = r#""compression.gzip.level":"1","message.timestamp.difference.max.ms":"5""#;

fn stored(configs: &str, end: &str) -> String {
    format!(r#"{{"id":7,"partitions":1,"ready":1,"configs":{{{configs}}},"deleting":false{end}}}"#)
}

fn with_topic(configs: &str) -> Driver {
    let mut driver = started(1);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 8 }));
    driver.one(CommandKind::PutRecord(PutRecord {
        namespace: "default".into(),
        kind: KIND.into(),
        key: "t".into(),
        value: stored(configs, "").into(),
        if_version: None,
        request: None,
    }));
    driver
}

#[test]
fn level_9_is_refused_only_where_older_nodes_would_delete_or_refuse_records() {
    for (configs, is_refused) in [
        (r#""cleanup.policy":"compact,delete""#, true),
        (r#""cleanup.policy":"delete, compact","retention.bytes":"9","retention.ms":"-1""#, true),
        (r#""cleanup.policy":"compact","segment.ms":"1""#, true),
        (TIMED, true),
        (r#""cleanup.policy":"compact,delete","delete.retention.ms":"5","retention.ms":"-1""#, false),
        (r#""cleanup.policy":"compact","retention.ms":"5""#, false),
        (r#""message.timestamp.after.max.ms":"9223372036854775807","segment.ms":"1""#, false),
    ] {
        let driver = with_topic(configs);
        let catalog = driver.machine.catalog_state().unwrap();
        assert_eq!(catalog.check_upgrade(9).is_err(), is_refused, "{configs}");
        assert!(catalog.check_upgrade(10).is_ok());
    }
}

#[test]
fn a_limit_of_timestamps_is_marked_as_enforced_only_when_the_level_rises_from_9() {
    let compacted = format!(r#""cleanup.policy":"compact,delete",{TIMED}"#);
    for (configs, levels, end) in [
        (TIMED, [9, 10], r#","level":9"#),
        (TIMED, [8, 10], ""),
        (TIMED, [9, 9], ""),
        (compacted.as_str(), [9, 10], ""),
    ] {
        let mut driver = with_topic(configs);
        let mut rows = Rows::default();
        for level in levels {
            driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
            rows.checkpoint(&mut driver.machine, false);
            let is_at_9 = rows.rows.iter().any(|(key, value)| Catalog::is_header_of_level_9(key, value));
            assert_eq!(is_at_9, level == 9);
        }
        invariants::check(&driver.machine).unwrap();
        let loaded = rows.load(MachineKind::Catalog).unwrap();
        assert_eq!(loaded.digest(), driver.machine.digest());
        let (_, row) = loaded.catalog_state().unwrap().record("default", KIND, "t").unwrap();
        assert_eq!(row.value, stored(configs, end));
    }
}
