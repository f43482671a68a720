//! Steps that are out of order or fail a check, and calls that find a copy half loaded.

use std::sync::Arc;

use phalanx_storage::checkpoint::MemoryEngine;

use super::*;
use crate::codec::encode_membership;
use crate::snapshot::{encode_rows, header_of};
use crate::types::StoredMembership;

const KIND: MachineKind = MachineKind::Shard(1);
const INDEX: u64 = 5;

type Step = fn(&mut Incoming) -> Result<(), ReceiveError>;

/// Of the empty machine.
fn header() -> v1::CopyHeader {
    let fields = ManifestFields {
        term: 1,
        index: INDEX,
        membership: encode_membership(&StoredMembership::default()),
        machine_time_ms: 0,
        digest: Machine::new(KIND).digest(),
    };
    v1::CopyHeader { state: Some(header_of(&fields)), row_bytes: 0 }
}

/// After a header, at a replica whose own checkpoint has the row `own`. Each value equals its key.
fn begun() -> Incoming {
    let store = ReplicaCheckpoint::open(Arc::new(MemoryEngine::new()), 1, 0).unwrap();
    store.commit(ManifestFields::default(), vec![("own".into(), Some("own".into()))], vec![]).unwrap();
    let mut copy = Incoming::new(store, KIND, 100);
    copy.take_header(header()).unwrap();
    copy
}

fn marks(keys: &[&'static str]) -> v1::RowMarks {
    let mark = |key: &&'static str| {
        let RowMark { key, value_bytes, checksum } = RowMark::of(Bytes::from(*key), key.as_bytes());
        v1::RowMark { key, value_bytes, checksum }
    };
    v1::RowMarks { marks: keys.iter().map(mark).collect() }
}

fn row(key: &'static str) -> v1::SnapshotRows {
    encode_rows(vec![(key.into(), key.into())])
}

fn entry(index: u64) -> Vec<v1::Entry> {
    vec![v1::Entry { term: 1, index, body: Bytes::from_static(&[1; 60]) }]
}

#[test]
fn a_step_out_of_order_is_refused_and_the_rows_so_far_are_kept() {
    let steps: [Step; 7] = [
        |copy| copy.take_marks(marks(&[])).map(drop),
        |copy| copy.take_marks(marks(&["a"])).map(drop),
        |copy| copy.take_marks(marks(&["c", "b"])).map(drop),
        |copy| copy.take_marks(marks(&["b"])).and_then(|_| copy.take_marks(marks(&["c"]))).map(drop),
        |copy| copy.take_rows(row("b")),
        |copy| copy.take_entries(entry(INDEX + 2)),
        |copy| copy.load_step().map(drop),
    ];
    for step in steps {
        let mut copy = begun();
        assert_eq!(copy.take_marks(marks(&["a"])).unwrap(), [0]);
        copy.take_rows(row("a")).unwrap();
        let error = step(&mut copy).unwrap_err();
        assert!(matches!(error, ReceiveError::Order), "{error}");
        copy.recover_from(&error);
        copy.take_header(header()).unwrap();
        assert_eq!(copy.take_marks(marks(&["a", "b", "own"])).unwrap(), [1]);
    }
}

#[test]
fn after_a_failed_check_every_row_is_asked_for_again() {
    let checks: [Step; 3] = [
        |copy| copy.take_trailer(2, 0),
        |copy| copy.take_trailer(1, 0).and_then(|()| copy.load_step().map(drop)),
        |copy| {
            let state = header().state.map(|state| v1::SnapshotHeader { digest: !state.digest, ..state });
            copy.take_header(v1::CopyHeader { state, row_bytes: 0 })?;
            copy.take_trailer(0, 0).and_then(|()| copy.load_step().map(drop))
        },
    ];
    for check in checks {
        let mut copy = begun();
        assert!(copy.take_marks(marks(&["own"])).unwrap().is_empty());
        let error = check(&mut copy).unwrap_err();
        copy.recover_from(&error);
        copy.take_header(header()).unwrap();
        assert_eq!(copy.take_marks(marks(&["own"])).unwrap(), [0], "{error}");
    }
}

#[test]
fn a_later_call_goes_on_with_the_load_and_then_with_the_entries_that_its_leader_has_committed() {
    let id = |index| v1::LogId { term: 1, index };
    let mut copy = begun();
    (1..=3).for_each(|number| copy.take_entries(entry(INDEX + number)).unwrap());
    copy.take_trailer(0, 0).unwrap();
    assert_eq!(copy.begin(Some(id(2))), Some(id(INDEX + 3)));
    assert!(matches!(copy.load_step(), Ok(Work::Install)));
    assert!(copy.take_loaded(INDEX - 1).is_err());
    assert_eq!(copy.take_loaded(INDEX).unwrap().fields.index, INDEX);
    assert_eq!(copy.begin(Some(id(INDEX))), Some(id(INDEX + 3)));
    let next = copy.next_entries(INDEX + 1, INDEX + 2).unwrap().unwrap();
    assert_eq!((next.previous, next.entries), (Some(id(INDEX + 1)), entry(INDEX + 2)));
    assert_eq!(copy.next_entries(INDEX + 2, INDEX + 2).unwrap(), None);
    assert!(!copy.is_used_up(Some(INDEX + 2)));
    assert!(copy.is_used_up(Some(INDEX + 3)));
}
