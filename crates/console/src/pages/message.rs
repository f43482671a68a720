//! One message, shown next to its list: its body, its headers, and its earlier consumers.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use phalanx_client::headers::dead_letter::{ATTEMPTS, CONSUMER, HISTORY};
use phalanx_client::{
    AccessAction, Message, ParkedReason, PastDelivery, Peek, PeekState, Peeked, QueueInfo, ReturnReason,
};
use phalanx_operator::messages::body::{DECOMPRESSED_BYTES_MAX, decompress};
use phalanx_operator::messages::{InspectedQueue, MessageView};

use super::groups::holder_text;
use super::log;
use crate::changes::messages::end_lease_link;
use crate::changes::send::is_editable;
use crate::html::text::{Visible, escape, excerpt, is_blank, since, size, span, thousands, time};
use crate::html::widgets::{button, columns, empty, name, offset_links, pager, queue_link, table, tabs};
use crate::html::{batch, body};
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
    Properties,
    Headers,
    History,
}

/// The first one that suits a message is its default.
const TABS: [Choice<MessageTab>; 7] = [
    ("records", "Records", MessageTab::Records),
    ("json", "JSON", MessageTab::Json),
    ("text", "Text", MessageTab::Text),
    ("hex", "Hex", MessageTab::Hex),
    ("properties", "Properties", MessageTab::Properties),
    ("headers", "Headers", MessageTab::Headers),
    ("history", "History", MessageTab::History),
];

/// A message of a queue, or of the log of a topic.
pub struct ShownMessage<'a> {
    /// `Message`, or `Offset` for a record.
    pub noun: &'static str,
    /// The message's sequence or offset.
    pub position: u64,
    /// The message, with its whole body.
    pub message: &'a Message,
    pub view: &'a MessageView,
    pub past: &'a [PastDelivery],
    /// Terms and descriptions, and buttons.
    pub facts: Html,
    pub buttons: Html,
}

pub async fn download(request: &PageRequest) -> PageResult {
    let sequence = request.params.required_number("open")?;
    let message = match request.params.text("kind") {
        "topic" => {
            let topic = log::inspect(request, request.name()).await?;
            log::read_entry(&topic, sequence).await?.message
        }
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
    queue: &InspectedQueue,
    permissions: &Permissions,
) -> Html {
    let read = async {
        let peeked = read_message(request, request.name(), sequence, None).await?;
        let view = queue.view(&peeked);
        let is_at_rest = matches!(peeked.state, PeekState::Ready | PeekState::Parked);
        let label = if view.dead_letter.is_some() { "Edit and send back …" } else { "Edit …" };
        let edit = request.link_to("edit-message", request.name()).with("open", sequence);
        let buttons = html! {
            @if matches!(peeked.state, PeekState::Leased { .. }) {
                @let link = end_lease_link(request, sequence);
                (button("End its lease …", &link, "", permissions.lacks(AccessAction::Manage)))
            }
            @if is_at_rest && is_editable(&peeked.message.body) {
                (button(label, &edit, "", permissions.lacks(AccessAction::Manage)))
            }
        };
        render(
            request,
            &ShownMessage {
                noun: "Message",
                position: sequence,
                message: &peeked.message,
                view: &view,
                past: &peeked.past,
                facts: facts(request, &peeked, &view, &queue.info),
                buttons,
            },
        )
    };
    read.await.unwrap_or_else(|error: PageError| html! { div #message { (error.banner()) } })
}

pub fn render(request: &PageRequest, shown: &ShownMessage<'_>) -> PageResult<Html> {
    let message = shown.message;
    let here = request.here().without(&["part"]);
    let decompressed = decompress(&message.body, shown.view, DECOMPRESSED_BYTES_MAX);
    let content = decompressed.as_ref().map_or(&message.body, |opened| &opened.bytes);
    let first_part = &content[..content.len().min(TEXT_PART_BYTES)];
    let is_json = content.len() == first_part.len() && body::is_json(first_part);
    let suits = |tab| match tab {
        MessageTab::Records => request.protocols().packed_count(message).is_some(),
        MessageTab::Json => is_json,
        MessageTab::Properties => !shown.view.properties.is_empty(),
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
            MessageTab::Headers => format!("{label} {}", shown.view.headers(message).count()),
            _ => label.to_owned(),
        };
        (label, here.clone().with("view", word), other == tab)
    });
    let kind = if request.page == "topic" { "topic" } else { "" };
    let download =
        request.link_to("download", request.name()).with("open", shown.position).with("kind", kind);
    Ok(html! {
        section #message.card {
            header {
                h2 { (shown.noun) " " (thousands(shown.position)) }
                @if !message.content_type.is_empty() {
                    small.tag { (excerpt(message.content_type.as_bytes(), WORD_CHARS_MAX)) }
                }
                small.tag { (size(message.body.len() as u64)) }
                @if let Some(opened) = &decompressed {
                    small.tag {
                        (opened.encoding) @if opened.is_whole { " of " } @else { ": only the first " }
                        (size(opened.bytes.len() as u64))
                    }
                }
                a href=(download) { "Download" }
            }
            (tabs("View", offered))
            @match tab {
                MessageTab::Records => {
                    (batch::records(request.protocols(), message, part_offset(request)?, &request.here()))
                }
                MessageTab::Json => (body::json(first_part, request.params.text("body"))),
                MessageTab::Text | MessageTab::Hex => (body_part(request, content, tab)?),
                MessageTab::Properties => (properties(shown.view)),
                MessageTab::Headers => (headers(shown)),
                MessageTab::History => (history(shown)),
            }
            dl.facts { (shown.facts) (fields(message, shown.view)) }
            @if !is_blank(&shown.buttons) { footer { (shown.buttons) } }
        }
    })
}

/// The state of a message in a word or two; for a dead letter that waits, why it is one.
pub fn reason(peeked: &Peeked, view: &MessageView) -> String {
    match (&peeked.state, peeked.parked) {
        (PeekState::Ready, _) => view
            .dead_letter
            .as_ref()
            .map_or_else(|| "waiting".to_owned(), |origin| excerpt(origin.reason.as_bytes(), WORD_CHARS_MAX)),
        (PeekState::Delayed { left }, _) => format!("due in {}", span(*left)),
        (PeekState::Leased { .. }, _) => "in flight".to_owned(),
        (PeekState::Leaving, _) => "leaving".to_owned(),
        (_, Some(ParkedReason::MaxDeliveries)) => "parked: max-deliveries".to_owned(),
        (_, Some(ParkedReason::Deferred)) => "deferred".to_owned(),
        (_, Some(ParkedReason::Failed)) => "parked: failed".to_owned(),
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

fn body_part(request: &PageRequest, body: &[u8], tab: MessageTab) -> PageResult<Html> {
    let body_len = body.len() as u64;
    let is_hex = tab == MessageTab::Hex;
    let length = if is_hex { HEX_PART_BYTES } else { TEXT_PART_BYTES };
    let offset = part_offset(request)?.min(body.len());
    let end = body.len().min(offset + length);
    let (previous, next) = offset_links(&request.here(), "part", offset as u64, length as u64, body_len);
    let position = html! {
        "Bytes " (thousands(offset as u64)) " to " (thousands(end as u64)) " of " (thousands(body_len))
    };
    Ok(html! {
        @if body_len == 0 { (empty("The body is empty.", None)) }
        @else if is_hex { (body::hex(&body[offset..end], offset)) }
        @else { (body::text(&body[offset..end], request.params.text("body"))) }
        @if previous.is_some() || next.is_some() { (pager(position, previous, next)) }
    })
}

fn properties(view: &MessageView) -> Html {
    html! {
        @for of_protocol in view.properties.chunk_by(|one, next| one.protocol.name == next.protocol.name) {
            @let rows = html! {
                @for property in of_protocol {
                    tr { td { (name(&property.name)) } td { span.name { (escape(&property.value, false)) } } }
                }
            };
            @let system = of_protocol[0].protocol.system;
            (table(&format!("Properties in {system}"), "pairs", columns(&[system, "Value"]), rows))
        }
    }
}

fn headers(shown: &ShownMessage<'_>) -> Html {
    let rows = html! {
        @for (header, value) in shown.view.headers(shown.message) {
            tr { td { (name(header)) } td { span.name { (escape(value, false)) } } }
        }
    };
    if is_blank(&rows) {
        empty("It has no headers.", None)
    } else {
        table("Headers", "pairs", columns(&["Name", "Value"]), rows)
    }
}

fn history(shown: &ShownMessage<'_>) -> Html {
    let rows = html! {
        @for past in shown.past.iter().rev() {
            tr {
                td { (name(&past.holder.name)) }
                td { (time(past.delivered)) }
                td { (ending(past.returned)) } td { (span(since(past.delivered, past.ended))) }
            }
        }
    };
    let steps = shown.message.headers.get(HISTORY);
    html! {
        @if !shown.past.is_empty() {
            (table("Earlier deliveries", "n4", columns(&["Consumer", "Delivered", "Ending", "Held"]), rows))
        }
        @if let Some(steps) = steps {
            p.quiet { "The queues that it has left: time, reason, deliveries, queue." }
            (body::text(steps, ""))
        }
        @if shown.past.is_empty() && steps.is_none() { (empty("No delivery of it has failed here.", None)) }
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

fn facts(request: &PageRequest, peeked: &Peeked, view: &MessageView, info: &QueueInfo) -> Html {
    let header = |name| peeked.message.headers.get(name).map(|value| escape(value, false));
    let to_time = |ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
    html! {
        @if let Some(letter) = &view.dead_letter {
            dt { "Came from" }
            dd {
                (queue_link(request, &letter.source)) ", " (Visible(&letter.reason))
                @if let Some(at) = letter.time_ms.and_then(to_time) { " at " (time(at)) }
                @if let Some(attempts) = header(ATTEMPTS) { ", in delivery " (attempts) }
            }
            @if !letter.cause.is_empty() { dt { "Cause" } dd { (Visible(&letter.cause)) } }
        } @else {
            dt { "Sent" } dd { (time(peeked.enqueued)) }
            dt { "State" } dd { (reason(peeked, view)) }
        }
        @if let PeekState::Leased { holder: Some(holder), left, .. } = &peeked.state {
            dt { "Held by" } dd { (holder_text(holder, info)) ", lease ends in " (span(*left)) }
        } @else if let Some(last) = peeked.past.last() {
            dt { "Last held by" }
            dd {
                (name(&last.holder.name)) " for " (span(since(last.delivered, last.ended))) ", "
                (ending(last.returned))
            }
        } @else if let Some(consumer) = header(CONSUMER) {
            dt { "Last held by" } dd.name { (consumer) }
        }
        @if peeked.attempts > 0 { dt { "Deliveries here" } dd { (peeked.attempts) } }
        @if let Some(left) = peeked.ttl_left { dt { "Expires in" } dd { (span(left)) } }
    }
}

/// The fields of the message that are set.
fn fields(message: &Message, view: &MessageView) -> Html {
    let priority = if message.priority > 0 { message.priority.to_string() } else { String::new() };
    let fields: [(&str, &[u8]); 8] = [
        ("Message id", view.find("messageid").unwrap_or_default()),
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
