//! What the books added to commands and rows.

use phalanx_state_machine::books::{
    BooksRow, EndReason, EndRow, QueueBooks, UnroutedExampleRow, UnroutedSourceRow,
};
use phalanx_state_machine::command::{DeleteMessages, Send, SettleItem, TrimTopic};
use phalanx_state_machine::rows::QueueRow;

use super::check;

pub const NAMES: [&str; 7] = [
    "books-settle",
    "books-delete",
    "books-trim",
    "books-sender",
    "books-unrouted",
    "row-queue-books",
    "row-deleted-books",
];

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
        unrouted: Vec::new(),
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

#[test]
fn golden_unrouted_examples() {
    check("books-sender", &Send { sender: "user:ann".into(), states_origin: true, ..Send::default() });
    let example =
        UnroutedExampleRow { routing_key: "mails.welcome".into(), sender: "ann".into(), sent_ms: 2 };
    let source = UnroutedSourceRow { name: "shop".into(), count: 17, examples: vec![example] };
    check("books-unrouted", &BooksRow { unrouted: vec![source], ..BooksRow::default() });
}
