//! Pauses and resumes a schedule.

use maud::html;
use phalanx_client::AccessAction;

use super::{Confirmation, Done};
use crate::html::widgets::name;
use crate::web::error::PageResult;
use crate::web::params::Choice;
use crate::web::permissions::Permissions;
use crate::web::request::PageRequest;

/// Whether the schedule is paused afterwards.
const KINDS: [Choice<bool>; 2] = [("pause", "Pause", true), ("resume", "Resume", false)];

pub async fn ask(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let schedule = request.params.text("schedule");
    let (word, verb, is_pause) = *request.params.choice("do", &KINDS)?;
    let content = html! {
        p {
            (name(schedule)) " sends " @if is_pause { "no more messages" } @else { "messages again" }
            " to " (name(queue))
            ". Firings that are missed during a pause are not made up for."
        }
    };
    Ok(Confirmation {
        section: "schedules",
        title: format!("{verb} {schedule}"),
        content,
        command: request.command(&format!("schedule {word}")).argument(queue).argument(schedule),
        button: verb.to_owned(),
        is_destructive: false,
        missing: Permissions::read(request, queue).await.lacks(AccessAction::Manage),
        back: request.link("schedules"),
    })
}

pub async fn pause(request: &PageRequest) -> PageResult<Done> {
    let schedule = request.params.text("schedule");
    let is_pause = request.params.choice("do", &KINDS)?.2;
    request.admin.pause_schedule(request.name(), schedule, is_pause).await?;
    let notice = html! { (name(schedule)) @if is_pause { " is paused." } @else { " runs again." } };
    Ok(Done::new(notice, request.link("schedules")))
}
