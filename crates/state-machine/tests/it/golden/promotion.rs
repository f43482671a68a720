//! The changes of a promotion, which a standby stores before it makes them.

use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::command::{Bootstrap, PutQueue};
use phalanx_state_machine::promotion::{InboxCorrection, Promotion, QueueCorrection, ShardCorrection};

pub const NAMES: [&str; 1] = ["promotion"];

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
    };
    super::check(NAMES[0], &promotion);
}

#[test]
fn the_gap_of_a_log_keeps_its_bytes() {
    let row = phalanx_state_machine::rows::RecordLogRow { gap_end: 5, ..Default::default() };
    assert_eq!(prost::Message::encode_to_vec(&row), [56, 5]);
}
