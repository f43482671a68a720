//! One message, beside the list that it is in: its body, its headers, and who had it before.

use maud::{Markup, html};
use phalanx_client::{
    AccessAction, Message, ParkedReason, PastDelivery, Peek, PeekState, Peeked, QueueInfo, ReturnReason,
};

use super::groups::holder_text;
use crate::changes::send::{EDITABLE_BYTES_MAX, is_editable};
use crate::html::text::{Visible, escape, excerpt, since, size, span, thousands, time};
use crate::html::widgets::{button, columns, empty, name, offset_links, pager, queue_link, table, tabs};
use crate::html::{batch, body};
use crate::queue_facts::DeadLetterOrigin;
use crate::web::error::{PageError, PageResult};
use crate::web::params::Choice;
use crate::web::permissions::Permissions;
use crate::web::reply::Reply;
use crate::web::request::PageRequest;

/// Bytes of a body that are shown at a time as text or JSON, and as hex.
const TEXT_PART_BYTES: usize = 64 * 1024;
const HEX_PART_BYTES: usize = 4 * 1024;
const WORD_CHARS_MAX: usize = 40;

#[derive(Clone, Copy, PartialEq, Eq)]
enum MessageTab {
    Records,
    Json,
    Text,
    Hex,
    Headers,
    History,
}

/// The first one that suits a message is its default.
const TABS: [Choice<MessageTab>; 6] = [
    ("records", "Records", MessageTab::Records),
    ("json", "JSON", MessageTab::Json),
    ("text", "Text", MessageTab::Text),
    ("hex", "Hex", MessageTab::Hex),
    ("headers", "Headers", MessageTab::Headers),
    ("history", "History", MessageTab::History),
];

/// A message of a queue, or of the log of a topic.
pub struct ShownMessage<'a> {
    pub sequence: u64,
    /// Its body reaches at least to the end of the part that is shown. That of a batch is whole.
    pub message: &'a Message,
    pub body_len: u64,
    pub past: &'a [PastDelivery],
    /// Terms and descriptions, and buttons.
    pub facts: Markup,
    pub buttons: Markup,
}

pub async fn download(request: &PageRequest) -> PageResult {
    let sequence = request.params.required_number("open")?;
    let message = match request.params.text("kind") {
        "topic" => super::topic::read_message(request, sequence).await?.message,
        _ => read_message(request, request.name(), sequence, None).await?.message,
    };
    Ok(Reply::Download { file_name: format!("{}-{sequence}.bin", request.name()), bytes: message.body })
}

pub async fn read_message(
    request: &PageRequest,
    queue: &str,
    sequence: u64,
    body_bytes_max: Option<usize>,
) -> PageResult<Peeked> {
    let body_bytes_max = body_bytes_max.map(|most| u32::try_from(most).unwrap_or(u32::MAX));
    let peek = Peek { sequences: vec![sequence], from_sequence: sequence, body_bytes_max, ..Peek::default() };
    let found = request.admin.peek(queue, peek).await?.messages.pop();
    found.ok_or_else(|| gone(sequence))
}

pub fn gone(sequence: u64) -> PageError {
    PageError::Input(format!(
        "Message {} is not here any more: it was acknowledged, moved or removed.",
        thousands(sequence)
    ))
}

/// A message of the queue that the request is about.
pub async fn panel(
    request: &PageRequest,
    sequence: u64,
    info: &QueueInfo,
    permissions: &Permissions,
) -> Markup {
    let read = async {
        let end = part_offset(request)?.saturating_add(TEXT_PART_BYTES);
        let mut peeked =
            read_message(request, request.name(), sequence, Some(end.max(EDITABLE_BYTES_MAX + 1))).await?;
        let is_packed = request.protocols().packed_count(&peeked.message).is_some();
        if is_packed && peeked.body_len > peeked.message.body.len() as u64 {
            peeked = read_message(request, request.name(), sequence, None).await?;
        }
        let is_at_rest = matches!(peeked.state, PeekState::Ready | PeekState::Parked);
        let label = if DeadLetterOrigin::of(&peeked.message).is_some() {
            "Edit and send back …"
        } else {
            "Edit …"
        };
        let edit = request.link_to("edit-message", request.name()).with("open", sequence);
        let buttons = html! {
            @if is_at_rest && is_editable(&peeked.message.body) {
                (button(label, &edit, "", permissions.lacks(AccessAction::Manage)))
            }
        };
        let Peeked { message, body_len, past, .. } = &peeked;
        render(
            request,
            &ShownMessage {
                sequence,
                message,
                body_len: *body_len,
                past,
                facts: facts(request, &peeked, info),
                buttons,
            },
        )
    };
    read.await.unwrap_or_else(|error: PageError| html! { div #message { (error.banner()) } })
}

pub fn render(request: &PageRequest, shown: &ShownMessage<'_>) -> PageResult<Markup> {
    let (message, here) = (shown.message, request.here().without(&["part"]));
    let first_part = &message.body[..message.body.len().min(TEXT_PART_BYTES)];
    let is_json = shown.body_len == first_part.len() as u64 && body::is_json(first_part);
    let suits = |tab| match tab {
        MessageTab::Records => request.protocols().packed_count(message).is_some(),
        MessageTab::Json => is_json,
        _ => true,
    };
    let tab = match request.params.choice("view", &TABS)?.2 {
        chosen if suits(chosen) => chosen,
        _ if is_json => MessageTab::Json,
        _ if body::is_text(first_part) => MessageTab::Text,
        _ => MessageTab::Hex,
    };
    let offered = TABS.iter().filter(|choice| suits(choice.2)).map(|&(word, label, other)| {
        let label = match other {
            MessageTab::Headers => format!("{label} {}", message.headers.len()),
            _ => label.to_owned(),
        };
        (label, here.clone().with("view", word), other == tab)
    });
    let kind = if request.page == "topic" { "topic" } else { "" };
    let download =
        request.link_to("download", request.name()).with("open", shown.sequence).with("kind", kind);
    Ok(html! {
        section #message.card {
            header {
                h2 { "Message " (thousands(shown.sequence)) }
                @if !message.content_type.is_empty() {
                    small.tag { (excerpt(message.content_type.as_bytes(), WORD_CHARS_MAX)) }
                }
                small.tag { (size(shown.body_len)) }
                a href=(download) { "Download" }
            }
            (tabs("View", offered))
            @match tab {
                MessageTab::Records => {
                    (batch::records(request.protocols(), message, part_offset(request)?, &request.here()))
                }
                MessageTab::Json => (body::json(first_part, request.params.text("body"))),
                MessageTab::Text | MessageTab::Hex => (body_part(request, shown, tab)?),
                MessageTab::Headers => (headers(message)),
                MessageTab::History => (history(shown)),
            }
            dl.facts { (shown.facts) (fields(message)) }
            @if !shown.buttons.0.is_empty() { footer { (shown.buttons) } }
        }
    })
}

/// The state of a message in a word or two; for a dead letter that waits, why it is one.
pub fn reason(peeked: &Peeked) -> String {
    match (&peeked.state, peeked.parked) {
        (PeekState::Ready, _) => DeadLetterOrigin::of(&peeked.message)
            .map_or_else(|| "waiting".to_owned(), |origin| excerpt(origin.reason.as_bytes(), WORD_CHARS_MAX)),
        (PeekState::Delayed { left }, _) => format!("due in {}", span(*left)),
        (PeekState::Leased { .. }, _) => "in flight".to_owned(),
        (PeekState::Leaving, _) => "leaving".to_owned(),
        (_, Some(ParkedReason::MaxDeliveries)) => "parked: max-deliveries".to_owned(),
        (_, Some(ParkedReason::Deferred)) => "parked: deferred".to_owned(),
        (_, Some(ParkedReason::TargetDeleted)) => "parked: target deleted".to_owned(),
        (_, Some(ParkedReason::DeadLetterCycle)) => "parked: dead-letter cycle".to_owned(),
        (_, Some(ParkedReason::Damaged)) => "parked: its body is damaged".to_owned(),
        (PeekState::Parked, _) => "parked".to_owned(),
        (PeekState::Other, _) => "unknown".to_owned(),
    }
}

fn part_offset(request: &PageRequest) -> PageResult<usize> {
    Ok(request.params.number("part")?.map_or(0, |offset| usize::try_from(offset).unwrap_or(usize::MAX)))
}

fn body_part(request: &PageRequest, shown: &ShownMessage<'_>, tab: MessageTab) -> PageResult<Markup> {
    let (body, is_hex) = (&shown.message.body, tab == MessageTab::Hex);
    let length = if is_hex { HEX_PART_BYTES } else { TEXT_PART_BYTES };
    let offset = part_offset(request)?.min(body.len());
    let end = body.len().min(offset + length);
    let (previous, next) =
        offset_links(&request.here(), "part", offset as u64, length as u64, shown.body_len);
    let position = html! {
        "Bytes " (thousands(offset as u64)) " to " (thousands(end as u64)) " of " (thousands(shown.body_len))
    };
    Ok(html! {
        @if shown.body_len == 0 { (empty("The body is empty.", None)) }
        @else if is_hex { (body::hex(&body[offset..end], offset)) }
        @else { (body::text(&body[offset..end], request.params.text("body"))) }
        @if previous.is_some() || next.is_some() { (pager(position, previous, next)) }
    })
}

fn headers(message: &Message) -> Markup {
    let rows = html! {
        @for (header, value) in &message.headers {
            tr { td { (name(header)) } td { span.name { (escape(value, false)) } } }
        }
    };
    if message.headers.is_empty() {
        empty("It has no headers.", None)
    } else {
        table("Headers", "", columns(&["Name", "Value"]), rows)
    }
}

fn history(shown: &ShownMessage<'_>) -> Markup {
    let rows = html! {
        @for past in shown.past.iter().rev() {
            tr {
                td { (name(&past.holder.name)) }
                td { (time(past.delivered)) }
                td { (ending(past.returned)) } td { (span(since(past.delivered, past.ended))) }
            }
        }
    };
    let origin = DeadLetterOrigin::of(shown.message);
    html! {
        @if !shown.past.is_empty() {
            (table("Earlier deliveries", "n4", columns(&["Consumer", "Delivered", "Ending", "Held"]), rows))
        }
        @if let Some(origin) = &origin {
            p.quiet { "The queues that it has left: time, reason, deliveries, queue." }
            (body::text(origin.history.as_bytes(), ""))
        }
        @if shown.past.is_empty() && origin.is_none() { (empty("No delivery of it has failed.", None)) }
    }
}

fn ending(reason: ReturnReason) -> &'static str {
    match reason {
        ReturnReason::Nacked => "given back",
        ReturnReason::Expired => "lease ran out",
        ReturnReason::ConsumerLost => "consumer lost",
        ReturnReason::GroupReturned => "returned with its group",
        ReturnReason::ConsumerClosed => "consumer closed",
        _ => "returned",
    }
}

fn facts(request: &PageRequest, peeked: &Peeked, info: &QueueInfo) -> Markup {
    let origin = DeadLetterOrigin::of(&peeked.message);
    html! {
        @if let Some(origin) = &origin {
            dt { "Came from" }
            dd {
                (queue_link(request, &origin.queue)) ", " (Visible(&origin.reason))
                @if let Some(at) = origin.at { " at " (time(at)) }
                @if !origin.attempts.is_empty() { ", in delivery " (Visible(&origin.attempts)) }
            }
            @if !origin.cause.is_empty() { dt { "Cause" } dd { (Visible(&origin.cause)) } }
        } @else { dt { "Sent" } dd { (time(peeked.enqueued)) } dt { "State" } dd { (reason(peeked)) } }
        @if let PeekState::Leased { holder: Some(holder), left, .. } = &peeked.state {
            dt { "Held by" } dd { (holder_text(holder, info)) ", lease ends in " (span(*left)) }
        } @else if let Some(last) = peeked.past.last() {
            dt { "Last held by" }
            dd {
                (name(&last.holder.name)) " for " (span(since(last.delivered, last.ended))) ", "
                (ending(last.returned))
            }
        } @else if let Some(origin) = origin.as_ref().filter(|origin| !origin.consumer.is_empty()) {
            dt { "Last held by" } dd { (name(&origin.consumer)) }
        }
        @if peeked.attempts > 0 { dt { "Deliveries here" } dd { (peeked.attempts) } }
        @if let Some(left) = peeked.ttl_left { dt { "Expires in" } dd { (span(left)) } }
    }
}

/// The fields of the message that are set.
fn fields(message: &Message) -> Markup {
    let priority = if message.priority > 0 { message.priority.to_string() } else { String::new() };
    let fields: [(&str, &[u8]); 7] = [
        ("Ordering key", &message.group),
        ("Routing key", message.routing_key.as_bytes()),
        ("Priority", priority.as_bytes()),
        ("Deduplication id", message.deduplication_id.as_bytes()),
        ("Correlation id", message.correlation_id.as_bytes()),
        ("Reply to", message.reply_to.as_bytes()),
        ("Trace", message.traceparent.as_bytes()),
    ];
    html! {
        @for (label, value) in fields {
            @if !value.is_empty() { dt { (label) } dd.name { (escape(value, false)) } }
        }
    }
}
