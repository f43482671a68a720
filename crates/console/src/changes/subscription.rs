//! Seeks a subscription within its topic's log, and marks its position.

use maud::html;
use phalanx_formats::parse;
use phalanx_operator::replay_check::ReplayCheck;

use super::{Confirmation, Done, check_name_field, name_field, text_field};
use crate::html::text::{Visible, messages, thousands};
use crate::html::widgets::name;
use crate::queue_facts::message_count;
use crate::web::error::{PageError, PageResult};
use crate::web::permissions::lacks_to_change;
use crate::web::request::PageRequest;

const PLACE_HINT: &str = "earliest, latest, a sequence, how long ago (such as 15m), or mark:NAME";

pub async fn ask_seek(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let (topic, own_name) = names(request)?;
    let admin = &request.admin;
    let (info, log, missing) = tokio::join!(
        admin.queue_info(queue),
        admin.topic_info(topic),
        lacks_to_change(request, topic, queue)
    );
    let info = info?;
    let log = log?;
    let content = html! {
        p {
            (name(queue)) " drops its " (messages(message_count(&info)))
            ", and goes on from another position. "
            "The topic has " (messages(log.stored)) ", from number " (thousands(log.first_sequence)) " on."
        }
        @if !info.marks.is_empty() {
            ul {
                @for mark in &info.marks {
                    li { code { "mark:" (Visible(&mark.name)) } " at " (thousands(mark.sequence)) }
                }
            }
        }
        (text_field(request, "place", "Position", "earliest", PLACE_HINT))
        @if message_count(&info) > 0 { (name_field(queue)) }
    };
    let place = request.params.get("place").unwrap_or("earliest").trim();
    Ok(Confirmation {
        section: "topics",
        title: format!("Seek {queue}"),
        content,
        command: request.command("subscription seek").argument(topic).argument(own_name).argument(place),
        button: "Seek".to_owned(),
        is_destructive: true,
        missing,
        back: request.link_to("topic", topic),
    })
}

pub async fn seek(request: &PageRequest) -> PageResult<Done> {
    let queue = request.name();
    let (topic, own_name) = names(request)?;
    let place = request.params.parsed("place", "Position", parse::place)?;
    let place = place.ok_or_else(|| PageError::Input(format!("Position: expected {PLACE_HINT}.")))?;
    if message_count(&request.admin.queue_info(queue).await?) > 0 {
        check_name_field(request, queue)?;
    }
    let replay = ReplayCheck::new(&request.client, request.protocols(), Some(&place));
    let sequence = request.admin.seek_subscription(topic, own_name, place).await?;
    let warning = replay.warning_for_seek(topic, own_name).await;
    let notice = html! {
        (name(queue)) " goes on at message " (thousands(sequence)) "."
        @if let Some(warning) = warning { " " (warning) "." }
    };
    Ok(Done::new(notice, request.link_to("topic", topic)))
}

pub async fn ask_mark(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let (topic, own_name) = names(request)?;
    let mark = Some(request.params.typed("mark")).filter(|mark| !mark.is_empty()).unwrap_or("NAME");
    let content = html! {
        p {
            "A mark remembers the position of " (name(queue))
            ", so that it can seek back while the topic has the messages."
        }
        (text_field(request, "mark", "Name of the mark", "", "A mark of this name is moved."))
    };
    Ok(Confirmation {
        section: "topics",
        title: format!("Mark {queue}"),
        content,
        command: request.command("subscription mark").argument(topic).argument(own_name).argument(mark),
        button: "Set the mark".to_owned(),
        is_destructive: false,
        missing: lacks_to_change(request, topic, queue).await,
        back: request.link_to("topic", topic),
    })
}

pub async fn mark(request: &PageRequest) -> PageResult<Done> {
    let (topic, own_name) = names(request)?;
    let mark = request.params.typed("mark");
    let sequence = request.admin.mark_subscription(topic, own_name, mark).await?;
    let notice = html! { "The mark " (name(mark)) " is at message " (thousands(sequence)) "." };
    Ok(Done::new(notice, request.link_to("topic", topic)))
}

fn names(request: &PageRequest) -> PageResult<(&str, &str)> {
    request.name().rsplit_once('/').ok_or_else(|| PageError::Input("This is not a subscription.".into()))
}
