//! What the releases of messages that were seen added to entries and rows.

use phalanx_state_machine::command::SettleItem;
use phalanx_state_machine::rows::MessageStateRow;

use super::check;

pub const NAMES: [&str; 2] = ["seen-settle", "seen-state"];

#[test]
fn golden_seen_releases() {
    check("seen-settle", &SettleItem { seen: true, ..SettleItem::default() });
    check("seen-state", &MessageStateRow { seen: true, ..MessageStateRow::default() });
}
