//! The ordering groups of a queue, oldest first: who holds each one, and what its first message waits for.

use maud::{Html, html};
use phalanx_client::{ConsumerInfo, Error, Holder, OrderingGroup, Peek, PeekState, Peeked, QueueInfo};

use crate::changes::messages::end_lease_link;
use crate::html::text::{Visible, counted, excerpt, since, span, thousands};
use crate::html::widgets::{card, columns, empty, name, queue_link, table};
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const GROUPS_SHOWN: u32 = 100;
const KEY_CHARS_MAX: usize = 40;

pub struct GroupRow {
    group: OrderingGroup,
    first: Option<Peeked>,
}

pub async fn show(request: &PageRequest) -> PageResult {
    let (info, rows) = tokio::join!(request.admin.queue_info(request.name()), read(request, GROUPS_SHOWN));
    let info = info?;
    let rows = rows?;
    let count = html! { span.quiet { (rows.len()) " of " (counted(info.groups, "group")) } };
    let content = html! {
        div {
            p { (queue_link(request, request.name())) } h1 { "Ordering groups of " (name(request.name())) }
        }
        div #groups data-live {
            @if rows.is_empty() {
                @let command = request.command("send")
                    .argument(request.name())
                    .argument("hello")
                    .option("group", "customer-7");
                (card(
                    "Oldest first",
                    html! {},
                    empty("No message has an ordering key. This one would:", Some(command)),
                ))
            } @else { (card("Oldest first", count, render(request, &rows, &info))) }
        }
    };
    Ok(Page::new("queues", format!("Groups of {}", request.name()), content).live().into())
}

/// The oldest groups of the queue that the request is about.
pub async fn read(request: &PageRequest, most: u32) -> Result<Vec<GroupRow>, Error> {
    let groups = request.admin.oldest_groups(request.name(), most).await?;
    let sequences: Vec<u64> =
        groups.iter().map(|group| group.first_sequence).filter(|first| *first != 0).collect();
    let mut firsts = Vec::new();
    if !sequences.is_empty() {
        let peek = Peek { sequences, max_messages: most, body_bytes_max: Some(0), ..Peek::default() };
        firsts = request.admin.peek(request.name(), peek).await?.messages;
    }
    let row = |group: OrderingGroup| {
        let first = firsts.iter().find(|first| first.sequence == group.first_sequence).cloned();
        GroupRow { group, first }
    };
    Ok(groups.into_iter().map(row).collect())
}

pub fn render(request: &PageRequest, rows: &[GroupRow], info: &QueueInfo) -> Html {
    let rows = html! {
        @for GroupRow { group, first } in rows {
            @let key = str::from_utf8(&group.key).unwrap_or_default();
            @let messages =
                request.link_to("messages", request.name()).with("key", key).with("order", "oldest");
            tr {
                td { a.name href=(messages.with("open", group.first_sequence)) { (key_text(group)) } }
                td {
                    @if let Some(holder) = &group.holder {
                        (holder_text(holder, info))
                    } @else {
                        span.quiet { "nobody" }
                    }
                }
                td { @if let Some(first) = first { (progress(request, first)) } }
                td { (thousands(group.messages)) }
                td { (span(group.oldest_age)) }
            }
        }
    };
    table(
        "Ordering groups",
        "n4",
        columns(&["Key", "Held by", "Its first message", "Messages", "Oldest"]),
        rows,
    )
}

/// Why a group does not go on, if that is not just the lack of a consumer.
pub fn blockage(row: &GroupRow, info: &QueueInfo) -> Option<Html> {
    let key = html! { span.name { (key_text(&row.group)) } };
    let first = row.first.as_ref()?;
    match (&row.group.holder, &first.state) {
        (Some(holder), _) => {
            Some(html! { "The oldest group, " (key) ", is held by " (holder_text(holder, info)) "." })
        }
        (None, PeekState::Delayed { .. } | PeekState::Parked) => {
            Some(html! { "The group " (key) " waits for its first message." })
        }
        _ => None,
    }
}

/// A consumer as `billing-3 (user:billing, 10.0.4.17:50312)`.
pub fn who(consumer: &ConsumerInfo) -> Html {
    let known: Vec<&str> =
        [&*consumer.user, &consumer.address].into_iter().filter(|text| !text.is_empty()).collect();
    html! {
        @if consumer.name.is_empty() { "an unnamed consumer" } @else { (name(&consumer.name)) }
        @if !known.is_empty() { " (" (Visible(&known.join(", "))) ")" }
    }
}

pub fn holder_text(holder: &Holder, info: &QueueInfo) -> Html {
    match info.consumers.iter().find(|consumer| consumer.consumer_id == holder.consumer_id) {
        Some(consumer) => who(consumer),
        None => name(if holder.name.is_empty() { "a program that polls" } else { &holder.name }),
    }
}

fn key_text(group: &OrderingGroup) -> String {
    if group.key.is_empty() { "the whole queue".to_owned() } else { excerpt(&group.key, KEY_CHARS_MAX) }
}

fn progress(request: &PageRequest, first: &Peeked) -> Html {
    html! {
        @match &first.state {
            PeekState::Leased { .. } => {
                "in flight"
                @if let Some(delivered) = first.delivered { " for " (span(since(delivered, request.now))) }
                ", delivery " (first.attempts)
                ". " a href=(end_lease_link(request, first.sequence)) { "End its lease …" }
            }
            PeekState::Delayed { left }
            if first.attempts > 0 => {
                "failed " (counted(first.attempts.into(), "time")) ", next try in " (span(*left))
            }
            PeekState::Delayed { left } => { "due in " (span(*left)) }
            PeekState::Parked => { "parked after " (counted(first.attempts.into(), "attempt")) }
            _ if first.attempts > 0 => {
                "failed " (counted(first.attempts.into(), "time")) ", waits for a consumer"
            }
            _ => "waits for a consumer",
        }
    }
}
