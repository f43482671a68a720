//! Sends one message: a new one, a copy from a log, or a corrected replacement for a failed one.

use std::collections::BTreeMap;

use bytes::Bytes;
use maud::html;
use phalanx_client::{AccessAction, Id, Message, Peeked};
use phalanx_gateway::RESERVED_PREFIX;
use ring::digest::{Context, SHA256};

use super::{Confirmation, Done, seen_field, text_area, text_field};
use crate::html::text::{excerpt, thousands};
use crate::html::widgets::name;
use crate::pages::log;
use crate::pages::message::read_message;
use crate::queue_facts::inspect;
use crate::web::error::{PageError, PageResult};
use crate::web::permissions::Permissions;
use crate::web::request::PageRequest;

/// Largest body that a form takes, bytes.
pub const EDITABLE_BYTES_MAX: usize = 256 * 1024;
const EXCERPT_CHARS: usize = 200;
const TOPIC_HINT: &str = "A topic gives it to all subscriptions that match, which may be none.";

pub async fn ask_send(request: &PageRequest) -> PageResult<Confirmation> {
    let target = request.name();
    let params = &request.params;
    check_not_internal(target)?;
    let is_topic = params.text("kind") == "topic";
    let content = html! {
        // The same form, sent twice, stores one message.
        input type="hidden" name="request-id" value=(request.client.random_id());
        (text_area(request, "body", "Body", "", 8))
        div.fields {
            @if is_topic { (text_field(request, "routing-key", "Routing key", "", "")) }
            (text_field(request, "key", "Ordering key", "", ""))
            (text_field(request, "content-type", "Content type", "", ""))
        }
        (text_area(request, "headers", "Headers, one a line: name=value", "", 3))
    };
    let command = request.command("send").argument(target).argument(typed_body(request, false));
    let fields = [("routing-key", "routing-key"), ("group", "key"), ("content-type", "content-type")];
    let command =
        fields.iter().fold(command, |command, (flag, field)| command.option(flag, params.typed(field)));
    let headers = headers(params.text("headers")).unwrap_or_default();
    Ok(Confirmation {
        section: if is_topic { "topics" } else { "queues" },
        title: format!("Send a message to {target}"),
        content,
        command: headers
            .iter()
            .fold(command, |command, (name, value)| command.option("header", format!("{name}={value}"))),
        button: "Send".to_owned(),
        is_destructive: false,
        missing: Permissions::read(request, target).await.lacks(AccessAction::Send),
        back: request.link_to(if is_topic { "topic" } else { "messages" }, target),
    })
}

pub async fn send(request: &PageRequest) -> PageResult<Done> {
    let target = request.name();
    let params = &request.params;
    check_not_internal(target)?;
    let id = request_id(request)?;
    let mut message = Message::new(typed_body(request, false))
        .group(params.typed("key").to_owned())
        .routing_key(params.typed("routing-key"))
        .content_type(params.typed("content-type"));
    message.headers =
        headers(params.text("headers"))?.into_iter().map(|(name, value)| (name, value.into())).collect();
    let sent = request.client.send_with_id(target, [message], id).await?;
    let (sequence, matched) = sent.first().map_or((0, 0), |sent| (sent.sequence, sent.matched));
    if params.text("kind") == "topic" {
        let notice =
            html! { "The message is published. Subscriptions and bindings that take it: " (matched) "." };
        return Ok(Done::new(notice, request.link_to("topic", target)));
    }
    let notice = html! { "The message is stored in " (name(target)) " as number " (thousands(sequence)) "." };
    Ok(Done::new(notice, request.link_to("messages", target)))
}

pub async fn ask_again(request: &PageRequest) -> PageResult<Confirmation> {
    let target = request.name();
    let position = request.params.required_number("open")?;
    check_not_internal(target)?;
    let topic = log::inspect(request, target).await?;
    let entry = log::read_entry(&topic, position).await?;
    let noun = if topic.has_offsets { "offset" } else { "message" };
    let content = html! {
        input type="hidden" name="request-id" value=(request.client.random_id());
        p { "A copy with the same key, headers and body goes to the end of the log. All readers get it." }
        p.name { (excerpt(&entry.message.body, EXCERPT_CHARS)) }
    };
    Ok(Confirmation {
        section: "topics",
        title: format!("Send {noun} {} of {target} again", thousands(position)),
        content,
        command: request.command("topic resend").argument(target).argument(position),
        button: "Send again".to_owned(),
        is_destructive: false,
        missing: Permissions::read(request, target).await.lacks(AccessAction::Send),
        back: request.link_to("topic", target),
    })
}

pub async fn again(request: &PageRequest) -> PageResult<Done> {
    let topic = log::inspect(request, request.name()).await?;
    let position = request.params.required_number("open")?;
    let id = request_id(request)?;
    let copy = topic.send_again(position, id).await?;
    let noun = if topic.has_offsets { "offset" } else { "message" };
    let notice = html! { "It was sent again, as " (noun) " " (thousands(copy)) "." };
    Ok(Done::new(notice, request.link_to("topic", request.name())))
}

pub async fn ask_edit(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let sequence = request.params.required_number("open")?;
    let (inspected, permissions) = tokio::join!(inspect(request, queue), Permissions::read(request, queue));
    let inspected = inspected?;
    let (old, body) = editable(request, sequence).await?;
    let origin = inspected.way_back(&old);
    let new_body =
        request.params.get("body").map_or_else(|| body.clone(), |_| typed_body(request, body.contains('\r')));
    let content = html! {
        p {
            "The new message is sent and the old one is removed in one step. It keeps the headers and keys "
            "of the "
            "old one, and goes to the end of the queue."
        }
        (seen_field(request, "uid", inspected.info.queue.uid))
        (text_area(request, "body", "Body", &body, 14))
        (text_field(request, "to", "To the queue, topic or subscription", &origin, TOPIC_HINT))
    };
    let command = request.command("queue replace").argument(queue).argument(sequence).argument(new_body);
    Ok(Confirmation {
        section: "queues",
        title: format!("Edit message {} of {queue}", thousands(sequence)),
        content,
        command: command.option("to", other_target(request, &origin).unwrap_or_default()),
        button: "Send and remove the old one".to_owned(),
        is_destructive: false,
        missing: permissions.lacks(AccessAction::Manage).or(permissions.lacks(AccessAction::Receive)),
        back: request.link_to("messages", queue).with("open", sequence),
    })
}

pub async fn edit(request: &PageRequest) -> PageResult<Done> {
    let queue = request.name();
    let sequence = request.params.required_number("open")?;
    let inspected = inspect(request, queue).await?;
    let (old, old_body) = editable(request, sequence).await?;
    let body = Bytes::from(typed_body(request, old_body.contains('\r')));
    let to = other_target(request, &inspected.way_back(&old));
    check_not_internal(to.unwrap_or_default())?;
    let target = inspected.edit(request.params.required_number("uid")?, &old, body, to).await?;
    let notice = html! { "The new message was sent to " (name(&target)) ", and the old one is removed." };
    Ok(Done::new(notice, request.link_to("messages", queue)))
}

/// Whether a form gives this body back as it is. Browsers make all line breaks the same.
pub fn is_editable(body: &[u8]) -> bool {
    let keeps_breaks = |text: &str| !text.contains('\r') || !text.replace("\r\n", "").contains(['\r', '\n']);
    body.len() <= EDITABLE_BYTES_MAX && !body.contains(&0) && str::from_utf8(body).is_ok_and(keeps_breaks)
}

/// `None`: the person has kept the target that the form offers.
fn other_target<'a>(request: &'a PageRequest, offered: &str) -> Option<&'a str> {
    Some(request.params.typed("to")).filter(|to| !to.is_empty() && *to != offered)
}

/// The id by which a form that is submitted twice sends once. A person can go back and change the form, which
/// keeps its hidden id, so the result also depends on the fields.
fn request_id(request: &PageRequest) -> PageResult<Id> {
    let of_form = request.params.text("request-id").parse::<Id>();
    let of_form = of_form.map_err(|_| PageError::Input("The form is not whole.".into()))?;
    let mut hash = Context::new(&SHA256);
    hash.update(&of_form.to_u128().to_be_bytes());
    for field in ["body", "key", "routing-key", "content-type", "headers", "open"] {
        let value = request.params.get(field).unwrap_or_default();
        hash.update(&(value.len() as u64).to_be_bytes());
        hash.update(value.as_bytes());
    }
    Ok(Id::from_u128(u128::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("it has 32 bytes"))))
}

fn check_not_internal(target: &str) -> PageResult<()> {
    if target.starts_with(RESERVED_PREFIX) {
        return Err(PageError::Input(format!("{target} belongs to a gateway, which alone writes to it.")));
    }
    Ok(())
}

async fn editable(request: &PageRequest, sequence: u64) -> PageResult<(Peeked, String)> {
    let peeked = read_message(request, request.name(), sequence, Some(EDITABLE_BYTES_MAX + 1)).await?;
    let message = &peeked.message;
    if !is_editable(&message.body) {
        return Err(PageError::Input("Only text of up to 256 KiB can be edited here.".into()));
    }
    let body = String::from_utf8_lossy(&message.body).into_owned();
    Ok((peeked, body))
}

/// Browsers send each line break as CR LF, and scripts as LF.
fn typed_body(request: &PageRequest, keeps_cr: bool) -> String {
    let body = request.params.text("body").replace("\r\n", "\n");
    if keeps_cr { body.replace('\n', "\r\n") } else { body }
}

/// Reads lines of `name=value` or `name: value`.
fn headers(text: &str) -> PageResult<BTreeMap<String, String>> {
    let header = |line: &str| match line
        .split_once('=')
        .filter(|(name, _)| !name.contains(": "))
        .or(line.split_once(':'))
    {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err(PageError::Input(format!(
            "Headers: expected name=value, not {}.",
            excerpt(line.as_bytes(), 40)
        ))),
    };
    text.lines().filter(|line| !line.trim().is_empty()).map(header).collect()
}
