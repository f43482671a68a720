//! Records: whoever follows their changes has what the catalog has, however long it was away.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::catalog::records::{RecordRow, RecordSelection};
use phalanx_state_machine::command::{
    BeginRestore, Bootstrap, CommandKind, DeleteRecord, NameRestored, PutRecord, RaiseLevel,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{
    RECORD_BYTES_PER_NAMESPACE_MAX, RECORD_DELETIONS_MAX, RECORD_VALUE_BYTES_MAX, RECORDS_PER_NAMESPACE_MAX,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::{invalid, plan};
use crate::support::{Driver, Rng, Rows, env_number, id};

const KIND: &str = "exchange";
const HISTORIES: u64 = 60;
const STEPS: usize = 200;

pub fn put(key: &str, value: &str, if_version: Option<u64>) -> CommandKind {
    CommandKind::PutRecord(PutRecord {
        namespace: "shop".into(),
        kind: KIND.into(),
        key: key.into(),
        value: Bytes::copy_from_slice(value.as_bytes()),
        if_version,
        request: None,
    })
}

pub fn delete(key: &str, if_version: Option<u64>) -> CommandKind {
    CommandKind::DeleteRecord(DeleteRecord {
        namespace: "shop".into(),
        kind: KIND.into(),
        key: key.into(),
        if_version,
    })
}

/// A command that may be refused for any reason.
pub fn any(rng: &mut Rng) -> CommandKind {
    let text = |rng: &mut Rng| (*rng.pick(&["a", "b", "c", "", "a\u{7}"])).to_owned();
    let if_version = rng.chance(40).then(|| rng.below(9));
    let (namespace, kind, key) = (text(rng), text(rng), text(rng));
    if rng.chance(40) {
        return CommandKind::DeleteRecord(DeleteRecord { namespace, kind, key, if_version });
    }
    let request = rng.chance(30).then(|| id(rng.below(3)));
    let value = vec![7; rng.below(9) as usize].into();
    CommandKind::PutRecord(PutRecord { namespace, kind, key, value, if_version, request })
}

/// Records of a backup, good and bad ones.
pub fn restored(rng: &mut Rng) -> Vec<RecordRow> {
    let row = |rng: &mut Rng| {
        let key = (*rng.pick(&["a", "b", "c", ""])).to_owned();
        let is_deleted = rng.chance(10);
        RecordRow { namespace: "a".into(), kind: "b".into(), key, is_deleted, ..RecordRow::default() }
    };
    (0..rng.below(4)).map(|_| row(rng)).collect()
}

fn started() -> Driver {
    let mut driver = Driver::new(MachineKind::Catalog);
    assert_eq!(driver.one(CommandKind::Bootstrap(Bootstrap { level: 4, ..plan(1) })), Reply::Done);
    driver
}

fn catalog(driver: &Driver) -> &Catalog {
    driver.machine.catalog_state().unwrap()
}

/// Applies a command that is not refused. Returns the version of its change.
#[track_caller]
fn done(driver: &mut Driver, command: CommandKind) -> u64 {
    let Reply::RecordVersion { version } = driver.one(command) else { panic!("it was refused") };
    invariants::check(&driver.machine).unwrap();
    version
}

fn mismatch(actual: u64) -> Reply {
    Reply::Rejected(Rejection::VersionMismatch { actual })
}

/// Key and value of all records of the namespace and kind that the tests use.
type Values = BTreeMap<String, Bytes>;

fn listed(driver: &Driver) -> Values {
    let selection = RecordSelection { namespace: "shop".into(), kind: KIND.into(), prefix: String::new() };
    let all = catalog(driver).list_records(&selection, None);
    all.map(|(_, row)| (row.key.clone(), row.value.clone())).collect()
}

/// A reader with a copy, which has all changes up to `version`.
#[derive(Clone, Default)]
struct Reader {
    copy: Values,
    version: u64,
    /// The newest version when it began.
    began_at: u64,
}

impl Reader {
    /// Applies at most `most` of the changes that it has missed. `false`: it has to begin again.
    fn follow(&mut self, driver: &Driver, most: usize) -> bool {
        if self.version == 0 {
            self.began_at = catalog(driver).record_version();
        }
        let changes = catalog(driver).record_changes(self.version, self.began_at);
        let Some(changes) = changes else { return false };
        for (version, row) in changes.take(most) {
            assert!(version > self.version, "versions rise");
            self.version = version;
            if row.is_deleted {
                self.copy.remove(&row.key);
            } else {
                self.copy.insert(row.key.clone(), row.value.clone());
            }
        }
        true
    }
}

#[test]
fn a_record_is_replaced_only_in_the_version_that_was_seen() {
    let mut driver = started();
    let first = done(&mut driver, put("a", "1", Some(0)));
    assert_eq!(driver.one(put("a", "2", Some(0))), mismatch(first));
    let second = done(&mut driver, put("a", "2", Some(first)));
    assert_eq!(driver.one(delete("a", Some(first))), mismatch(second));
    assert!(done(&mut driver, delete("a", Some(second))) > second);
    assert_eq!(driver.one(put("a", "3", Some(second))), mismatch(0), "it is gone");
    done(&mut driver, delete("a", Some(second)));
    let third = done(&mut driver, put("a", "3", Some(0)));
    assert!(third > second, "versions are never given again");
    assert_eq!(catalog(&driver).record("shop", KIND, "a").map(|(version, _)| version), Some(third));
    done(&mut driver, put("a", "4", None));
    assert_eq!(listed(&driver), Values::from([("a".to_owned(), "4".into())]));
}

#[test]
fn a_late_copy_of_a_put_changes_nothing_even_if_the_record_was_deleted_since() {
    let mut driver = started();
    let with_id = |value: &str, request| match put("a", value, Some(0)) {
        CommandKind::PutRecord(put) => {
            CommandKind::PutRecord(PutRecord { request: Some(id(request)), ..put })
        }
        other => other,
    };
    let first = done(&mut driver, with_id("1", 1));
    assert_eq!(done(&mut driver, with_id("1", 1)), first);
    assert_eq!(driver.one(with_id("1", 2)), mismatch(first), "the same value from somebody else");
    let deleted = done(&mut driver, delete("a", None));
    assert_eq!(done(&mut driver, with_id("1", 1)), deleted);
    assert_eq!(listed(&driver), Values::new());
    done(&mut driver, with_id("2", 2));
    assert_eq!(listed(&driver).len(), 1);
}

#[test]
fn every_reader_catches_up_from_where_it_was() {
    let first = env_number("PHALANX_SEED", 1);
    for seed in first..first + HISTORIES {
        let mut rng = Rng::new(seed);
        let (mut driver, mut rows, mut model) = (started(), Rows::default(), Values::new());
        let mut readers = vec![Reader::default(); 3];
        for _ in 0..STEPS {
            let (key, value) = (format!("k{}", rng.below(9)), format!("v{}", rng.below(1_000)));
            if rng.chance(40) {
                done(&mut driver, delete(&key, None));
                model.remove(&key);
            } else {
                done(&mut driver, put(&key, &value, None));
                model.insert(key, value.into());
            }
            let (one, most) = (rng.below(3) as usize, rng.below(6) as usize);
            assert!(readers[one].follow(&driver, most), "seed {seed}");
            if rng.chance(10) {
                rows.checkpoint(&mut driver.machine, rng.chance(50));
                let digest = driver.machine.digest();
                driver.machine = rows.load(MachineKind::Catalog).unwrap();
                assert_eq!(driver.machine.digest(), digest, "seed {seed}");
            }
        }
        assert_eq!(listed(&driver), model, "seed {seed}");
        for reader in &mut readers {
            assert!(reader.follow(&driver, usize::MAX), "seed {seed}");
            assert_eq!(reader.copy, model, "PHALANX_SEED={seed}");
            assert_eq!(reader.version, catalog(&driver).record_version());
        }
    }
}

#[test]
fn a_reader_that_missed_forgotten_deletions_begins_again() {
    let mut driver = started();
    done(&mut driver, put("stays", "1", None));
    done(&mut driver, put("goes", "1", None));
    let (mut early, mut fresh) = (Reader::default(), Reader::default());
    assert!(early.follow(&driver, usize::MAX));
    done(&mut driver, delete("goes", None));
    let mut late = early.clone();
    assert!(late.follow(&driver, usize::MAX));
    let many = 0..RECORD_DELETIONS_MAX;
    for keys in many.collect::<Vec<_>>().chunks(1_000) {
        let pair = |key: &usize| [put(&key.to_string(), "", None), delete(&key.to_string(), None)];
        driver.apply(keys.iter().flat_map(pair).collect());
    }
    invariants::check(&driver.machine).unwrap();
    assert!(!early.follow(&driver, 0), "it would never learn that one is gone");
    assert!(fresh.follow(&driver, 1), "it is not behind only because it reads slowly");
    assert!(late.follow(&driver, usize::MAX) && fresh.follow(&driver, usize::MAX));
    assert_eq!((late.copy, fresh.copy), (listed(&driver), listed(&driver)));
    let mut elsewhere = Reader { version: catalog(&driver).record_version() + 1, ..Reader::default() };
    assert!(!elsewhere.follow(&driver, 0), "it followed another cluster");
}

#[test]
fn lists_go_on_behind_the_last_key_and_keep_to_their_prefix() {
    let mut driver = started();
    for key in ["a", "b/1", "b/2", "b/3", "c"] {
        done(&mut driver, put(key, "", None));
    }
    done(&mut driver, delete("b/2", None));
    let keys = |prefix: &str, kind: &str, after: Option<&str>| {
        let (namespace, kind, prefix) = ("shop".into(), kind.into(), prefix.into());
        let selection = RecordSelection { namespace, kind, prefix };
        let after = after.map(|key| (KIND.to_owned(), key.to_owned()));
        let found = catalog(&driver).list_records(&selection, after);
        found.map(|(_, row)| row.key.clone()).collect::<Vec<_>>()
    };
    assert_eq!(keys("", "", None), ["a", "b/1", "b/3", "c"]);
    assert_eq!(keys("", KIND, Some("b/1")), ["b/3", "c"]);
    assert_eq!(keys("b/", KIND, None), ["b/1", "b/3"]);
    assert_eq!(keys("b/", KIND, Some("b/1")), ["b/3"]);
    assert!(keys("", "exchang", None).is_empty());
}

#[test]
fn what_is_too_large_is_refused_with_its_limit() {
    let mut driver = started();
    let large = "x".repeat(RECORD_VALUE_BYTES_MAX);
    assert!(invalid(driver.one(put("a", &format!("{large}x"), None))).contains("at most 65536"));
    assert!(invalid(driver.one(put("", "", None))).contains("key is empty"));
    assert!(invalid(driver.one(put(&"k".repeat(1_025), "", None))).contains("1025 bytes"));
    let fits = RECORD_BYTES_PER_NAMESPACE_MAX / (RECORD_VALUE_BYTES_MAX + KIND.len() + 4) as u64;
    let all: Vec<CommandKind> = (0..fits).map(|key| put(&format!("{key:04}"), &large, None)).collect();
    let replies = driver.apply(all).replies;
    assert!(replies.iter().all(|reply| matches!(reply, Reply::RecordVersion { .. })));
    let why = invalid(driver.one(put("more", &large, None)));
    assert!(why.contains("namespace \"shop\"") && why.contains("134217728 bytes"), "{why}");
    assert!(matches!(driver.one(put("0000", &large, None)), Reply::RecordVersion { .. }), "it replaces one");
    assert!(matches!(driver.one(delete("0000", None)), Reply::RecordVersion { .. }));
    assert!(matches!(driver.one(put("more", &large, None)), Reply::RecordVersion { .. }));
}

#[test]
fn from_the_level_of_gaps_a_restore_finds_room_in_a_full_namespace() {
    let level = Feature::HistoryGaps.level();
    for (level, fits) in [(level - 1, false), (level, true)] {
        let mut driver = Driver { level, ..Driver::new(MachineKind::Catalog) };
        driver.one(CommandKind::Bootstrap(Bootstrap { level, ..plan(1) }));
        let Reply::Restoring { uids_above } =
            driver.one(CommandKind::BeginRestore(BeginRestore { uid_count: 9 }))
        else {
            panic!("no restore");
        };
        let row = |key: u64| RecordRow {
            namespace: "shop".into(),
            kind: KIND.into(),
            key: key.to_string(),
            ..RecordRow::default()
        };
        let records = (0..=RECORDS_PER_NAMESPACE_MAX).map(row).collect();
        let named = NameRestored { uids_above, is_last: true, records, ..NameRestored::default() };
        assert_eq!(driver.one(CommandKind::NameRestored(named)) == Reply::Done, fits);
        if fits {
            assert!(invalid(driver.one(put("more", "", None))).contains("100000 records"));
            assert!(matches!(driver.one(put("7", "changed", None)), Reply::RecordVersion { .. }));
            let mut rows = Rows::default();
            rows.checkpoint(&mut driver.machine, true);
            assert_eq!(rows.load(MachineKind::Catalog).unwrap().digest(), driver.machine.digest());
        }
    }
}

#[test]
fn records_begin_with_their_feature_level() {
    let mut driver = Driver { level: 3, ..Driver::new(MachineKind::Catalog) };
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 3, ..plan(1) }));
    let digest = driver.machine.digest();
    for early in [put("a", "1", None), delete("a", None)] {
        assert!(invalid(driver.one(early)).contains("phalanx cluster upgrade"));
    }
    assert_eq!(driver.machine.digest(), digest);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 4 }));
    done(&mut driver, put("a", "1", None));
}

#[test]
fn a_backup_brings_its_records_and_readers_of_its_cluster_begin_again() {
    let mut old = started();
    done(&mut old, put("a", "old", None));
    done(&mut old, put("b", "old", None));
    let mut reader = Reader::default();
    assert!(reader.follow(&old, usize::MAX));
    let mut rows = Rows::default();
    rows.checkpoint(&mut old.machine, true);
    let records = rows.rows.iter().filter_map(|(key, value)| RecordRow::from_checkpoint(key, value).unwrap());
    let records: Vec<RecordRow> = records.map(|(_, row)| row).collect();

    let mut new = started();
    for _ in 0..5 {
        done(&mut new, put("a", "new", None));
    }
    let Reply::Restoring { uids_above } = new.one(CommandKind::BeginRestore(BeginRestore { uid_count: 9 }))
    else {
        panic!("no restore");
    };
    let name = |is_last| {
        let (records, record_versions_through) = (records.clone(), 4);
        let named =
            NameRestored { uids_above, is_last, records, record_versions_through, ..Default::default() };
        CommandKind::NameRestored(named)
    };
    for is_last in [false, false, true] {
        assert_eq!(new.one(name(is_last)), Reply::Done);
        invariants::check(&new.machine).unwrap();
    }
    let expected = Values::from([("a".to_owned(), "new".into()), ("b".to_owned(), "old".into())]);
    assert_eq!(listed(&new), expected);
    assert!(!reader.follow(&new, 0));
}
