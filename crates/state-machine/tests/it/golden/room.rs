//! What bounding ids by memory added to entries and rows.

use phalanx_state_machine::command::{Batch, JournalEntry};
use phalanx_state_machine::rows::{IdWindowItem, IdWindowRow};

use super::check;

pub const NAMES: [&str; 3] = ["batch-memory", "live-move-journal-memory", "row-ids-cutoff"];

#[test]
fn golden_memory_for_ids() {
    check("batch-memory", &Batch { level: 10, memory_bytes_max: 3, ..Batch::new(2, Vec::new()) });
    check("live-move-journal-memory", &JournalEntry { memory_bytes_max: 4, ..JournalEntry::default() });
    let cutoff = IdWindowItem { id: IdWindowItem::CUTOFF_ID, expires_ms: 5, ..IdWindowItem::default() };
    check("row-ids-cutoff", &IdWindowRow { first: 6, items: vec![cutoff] });
}
