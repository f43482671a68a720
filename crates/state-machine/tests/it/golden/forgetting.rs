//! What forgetting producers and deleted queues added to entries and rows.

use phalanx_state_machine::command::{
    Command, CommandKind, Forget, JournalChange, JournalForget, JournalStep,
};
use phalanx_state_machine::rows::{ConsumerRow, TombstoneRow};

use super::check;

pub const NAMES: [&str; 4] =
    ["command-forget", "live-move-journal-forget", "row-consumer-expiring", "row-tombstone"];

#[test]
fn golden_forgetting() {
    let forget = Forget { producer_idle_ms: 1, deleted_kept_ms: 2 };
    check("command-forget", &Command::from(CommandKind::Forget(forget)));
    let change = JournalChange::ForgetProducers(JournalForget { uid: 3, idle_ms: 4, count_max: 5 });
    check("live-move-journal-forget", &JournalStep { change: Some(change) });
    let expiring = ConsumerRow { results_expiring_below: 7, results_expire_ms: 8, ..ConsumerRow::default() };
    check("row-consumer-expiring", &expiring);
    check("row-tombstone", &TombstoneRow { dropped_ms: 6 });
}
