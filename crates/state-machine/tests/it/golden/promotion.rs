//! The changes of a promotion, which a standby stores before it makes them.

use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::command::{Bootstrap, CommandKind, NameRestored, PutQueue, Restore};
use phalanx_state_machine::history_gap::HistoryGap;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::promotion::{InboxCorrection, Promotion, QueueCorrection, ShardCorrection};
use phalanx_state_machine::rows::{GapRow, QueueRow, RestoreRow};

use super::{from_hex, path};
use crate::catalog::plan;
use crate::support::{Driver, Rows};

pub const NAMES: [&str; 9] = [
    "promotion",
    "promotion-repeated",
    "catalog-header-promoted",
    "promotion-with-gap",
    "name-restored-with-gap",
    "restore-with-gap",
    "put-queue-with-gap",
    "row-restore-with-gap",
    "row-topic-with-gap",
];

#[test]
fn a_promotion_keeps_its_bytes() {
    let shard = ShardCorrection {
        opens_staged: true,
        removed: vec![2],
        created: vec![PutQueue { uid: 3, ..PutQueue::default() }],
        inboxes: vec![InboxCorrection { target: 4, source: 5, through: 6 }],
    };
    let promotion = Promotion {
        cluster: Bootstrap { level: 7, ..Bootstrap::default() },
        last_uid: 8,
        corrections: vec![QueueCorrection { uid: 9, group: 10, version: 11, is_deleted: true }],
        records: vec![RecordRow { key: "k".into(), ..RecordRow::default() }],
        shards: [(12, shard)].into(),
        earlier_count: 0,
        gap: None,
    };
    super::check(NAMES[0], &promotion);
    super::check(NAMES[1], &Promotion { earlier_count: 13, ..Promotion::default() });
}

#[test]
fn a_lost_history_keeps_its_bytes() {
    let gap = Some(HistoryGap { span_ms: 1, total_ms: 2, ended_ms: 3 });
    let promotion = Promotion { cluster: plan(3), gap, ..Promotion::default() };
    super::check(NAMES[3], &Promotion { gap, ..Promotion::default() });
    super::check(NAMES[4], &NameRestored { gap, ..NameRestored::default() });
    super::check(NAMES[5], &Restore { gap_ms: 4, ..Restore::default() });
    super::check(NAMES[6], &PutQueue { gap_ms: 5, ..PutQueue::default() });
    super::check(NAMES[7], &RestoreRow { gap_ms: 6, ..RestoreRow::default() });
    let gaps = vec![GapRow { sequence_start: 7, sequence_end: 8, offset_start: 9, offset_end: 10 }];
    super::check(NAMES[8], &QueueRow { gaps, ..QueueRow::default() });

    // The private header of the catalog has the field under the same number as `NameRestored`.
    let mut driver = Driver::new(MachineKind::Catalog);
    driver.one(CommandKind::Bootstrap(plan(3)));
    driver.machine.promote(&promotion);
    let mut stored = Rows::default();
    stored.checkpoint(&mut driver.machine, true);
    let field = from_hex(&std::fs::read_to_string(path(NAMES[4])).unwrap());
    assert!(stored.rows.values().any(|row| row.ends_with(&field)));
    assert_eq!(stored.load(MachineKind::Catalog).unwrap().catalog_state().unwrap().history_gap(), gap);
}

/// The header's type is private, so the file has only this field of the row.
#[test]
fn the_count_of_promotions_keeps_its_bytes() {
    let mut driver = Driver::new(MachineKind::Catalog);
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 9, ..plan(3) }));
    driver.machine.promote(&Promotion { cluster: plan(3), ..Promotion::default() });
    let mut stored = Rows::default();
    stored.checkpoint(&mut driver.machine, true);
    let old = from_hex(&std::fs::read_to_string(path(NAMES[2])).unwrap());
    assert!(stored.rows.values().any(|row| row.ends_with(&old)));
    assert_eq!(stored.load(MachineKind::Catalog).unwrap().catalog_state().unwrap().promotion_count(), 1);
}

#[test]
fn the_gap_of_a_log_keeps_its_bytes() {
    let row = phalanx_state_machine::rows::RecordLogRow { gap_end: 5, ..Default::default() };
    assert_eq!(prost::Message::encode_to_vec(&row), [56, 5]);
}
