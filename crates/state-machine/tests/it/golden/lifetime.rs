//! What redeclarations and conditional deletions added to entries and rows.

use phalanx_state_machine::command::{Command, CommandKind, EndIf, Redeclare};
use phalanx_state_machine::rows::QueueRow;

use super::check;

pub const NAMES: [&str; 3] = ["command-redeclare", "command-end-if", "row-queue-redeclared"];

#[test]
fn golden_lifetime() {
    check("command-redeclare", &Command::from(CommandKind::Redeclare(Redeclare { uid: 1 })));
    let end = EndIf { uid: 2, is_empty: true, is_unused: true };
    check("command-end-if", &Command::from(CommandKind::EndIf(end)));
    check("row-queue-redeclared", &QueueRow { is_redeclared: true, ..QueueRow::default() });
}
