//! Renders a message in which a gateway has packed a batch of records.

use maud::{Html, html};
use phalanx_client::Message;
use phalanx_gateway::Protocols;
use phalanx_operator::messages::MessageView;
use phalanx_operator::messages::body::decompress;

use super::text::{counted, excerpt, thousands};
use super::widgets::{columns, empty, offset_links, pager, table};
use crate::web::link::Link;

const RECORDS_PER_PAGE: usize = 50;
const CHAR_BYTES_MAX: usize = 4;
const KEY_CHARS_MAX: usize = 60;
const VALUE_CHARS_MAX: usize = 1_000;

/// The beginning of a body for a list. A batch is not opened for that: a list may have many.
pub fn body_excerpt(protocols: Protocols, message: &Message, view: &MessageView, chars_max: usize) -> String {
    match protocols.packed_count(message) {
        Some((system, count)) => format!("A batch of {} from {system}", counted(count.into(), "record")),
        None => match decompress(&message.body, view, chars_max * CHAR_BYTES_MAX) {
            Some(content) => excerpt(&content.bytes, chars_max),
            None => excerpt(&message.body, chars_max),
        },
    }
}

/// A page of the records, from the position `first` on. It needs the whole body.
pub fn records(protocols: Protocols, message: &Message, first: usize, here: &Link) -> Html {
    let Some(((_, count), records)) = protocols.packed_count(message).zip(protocols.unpack(message)) else {
        return empty("The body is not a valid batch.", None);
    };
    let rows = html! {
        @for (position, record) in (1..).zip(records).skip(first).take(RECORDS_PER_PAGE) {
            tr {
                td { (thousands(position)) }
                td { span.name { (excerpt(&record.group, KEY_CHARS_MAX)) } }
                td { span.name { (excerpt(&record.body, VALUE_CHARS_MAX)) } }
            }
        }
    };
    let (previous, next) = offset_links(here, "part", first as u64, RECORDS_PER_PAGE as u64, count.into());
    html! {
        (table("Records", "", columns(&["Record", "Key", "Value"]), rows))
        @if previous.is_some() || next.is_some() {
            (pager(html! { (counted(count.into(), "record")) }, previous, next))
        }
    }
}
