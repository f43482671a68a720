//! What the wait for a consumer added to entries and rows.

use phalanx_state_machine::command::{
    Detach, DetachWait, JournalAwait, JournalChange, JournalStep, SettleItem,
};
use phalanx_state_machine::rows::{ConsumerRow, WaitRow};

use super::check;

pub const NAMES: [&str; 5] = [
    "option-settle-expired",
    "option-journal-await-consumers",
    "option-detach-begin-wait",
    "option-detach-end-waits",
    "row-consumer-wait",
];

#[test]
fn golden_presence() {
    let detach = |wait: DetachWait| Detach { wait: wait.into(), ..Detach::default() };
    check("option-detach-begin-wait", &detach(DetachWait::Begin));
    check("option-detach-end-waits", &detach(DetachWait::EndForProcess));
    check("option-settle-expired", &SettleItem { expired: true, ..SettleItem::default() });
    let change = JournalChange::AwaitConsumers(JournalAwait { uid: 3, gap_ms: 4 });
    check("option-journal-await-consumers", &JournalStep { change: Some(change) });
    let wait = Some(Box::new(WaitRow { since_ms: 1, until_ms: 2, is_back: true, limit_ms: 3 }));
    check("row-consumer-wait", &ConsumerRow { wait, ..ConsumerRow::default() });
}
