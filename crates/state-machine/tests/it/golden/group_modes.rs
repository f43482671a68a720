//! Group modes, ordered acks, and messages that let others pass.

use phalanx_state_machine::command::{AckOrder, Attach, GroupMode, Receive, SettleItem};
use phalanx_state_machine::reply::ParkReason;
use phalanx_state_machine::rows::{ConsumerRow, MessageStateRow, YieldRow};

use super::check;

pub const NAMES: [&str; 8] = [
    "awaited-state",
    "failed-settle",
    "failed-state",
    "modes-attach",
    "modes-consumer",
    "modes-receive",
    "modes-settle",
    "modes-yield",
];

#[test]
fn golden_modes_decode_to_the_same_and_encode_to_the_same() {
    let group_mode = GroupMode::Labels.into();
    check("modes-attach", &Attach { group_mode, returns_last: true, ..Attach::default() });
    check("modes-receive", &Receive { group_mode, returns_last: true, ..Receive::default() });
    let owner = ConsumerRow {
        group_mode: GroupMode::Sticky.into(),
        returns_last: true,
        owned_groups: vec![7, 3],
        ..ConsumerRow::default()
    };
    check("modes-consumer", &owner);
    check("modes-settle", &SettleItem { ack_order: AckOrder::Refuse.into(), ..SettleItem::default() });
    let yielded = Some(YieldRow { end_sequence: 70, token: 3 });
    check("modes-yield", &MessageStateRow { yielded, ..MessageStateRow::default() });
}

#[test]
fn golden_failed_parks_decode_to_the_same_and_encode_to_the_same() {
    check("failed-settle", &SettleItem { failed: true, ..SettleItem::default() });
    let park_reason = ParkReason::Awaited.into();
    check("awaited-state", &MessageStateRow { parked: true, park_reason, ..MessageStateRow::default() });
    let park_reason = ParkReason::Failed.into();
    check("failed-state", &MessageStateRow { parked: true, park_reason, ..MessageStateRow::default() });
}
