//! What the books added to commands and rows.

use phalanx_state_machine::books::{BooksRow, EndReason, EndRow, QueueBooks};
use phalanx_state_machine::command::{DeleteMessages, SettleItem, TrimTopic};
use phalanx_state_machine::rows::QueueRow;

use super::check;

pub const NAMES: [&str; 5] =
    ["books-settle", "books-delete", "books-trim", "row-queue-books", "row-deleted-books"];

#[test]
fn golden_books() {
    let reason: i32 = EndReason::Cycle.into();
    check("books-settle", &SettleItem { end_reason: reason, ..SettleItem::default() });
    check("books-delete", &DeleteMessages { end_reason: reason, ..DeleteMessages::default() });
    check("books-trim", &TrimTopic { uid: 1, before: 2, unread_from: 3, unread_end: 4 });
    let end = EndRow { reason, count: 2, last_ms: 3, in_last_period: 4, in_period_before: 5 };
    let books = BooksRow {
        accepted_beyond_sent: -6,
        relabelled_acks: 7,
        ends: vec![end],
        since_ms: 8,
        unrouted_here: 9,
        reported_end: 10,
        aged_out_runs: vec![11, 12],
        awaited_from: 13,
        forgotten_offsets: 14,
        is_upper_bound: true,
        lagging_from: Some(15),
        is_handed_over: true,
    };
    check("row-queue-books", &QueueRow { books: Some(books), ..QueueRow::default() });
    let deleted = QueueBooks {
        declared_traits: None,
        uid: 6,
        namespace: "default".into(),
        name: "orders".into(),
        is_topic: true,
        is_part: true,
        accepted: 7,
        here: 8,
        ends: vec![end],
        since_ms: 9,
        deleted_ms: 10,
        is_upper_bound: true,
    };
    check("row-deleted-books", &deleted);
}
