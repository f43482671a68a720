//! Purges or deletes the queues that were selected in the list.

use std::collections::BTreeSet;

use futures::future::{join_all, try_join_all};
use maud::html;

use super::removal::{Removal, RemovalTarget};
use super::{Confirmation, Done, check_name_field, name_field, seen_field};
use crate::html::command::ShellCommand;
use crate::html::text::{counted, messages, thousands};
use crate::html::widgets::{columns, name, queue_link, table};
use crate::queue_facts::message_count;
use crate::web::error::{PageError, PageResult};
use crate::web::params::Choice;
use crate::web::request::PageRequest;

/// Queues of one change: a page of the list.
const QUEUES_MAX: usize = 100;
const REMOVALS: [Choice<Removal>; 2] =
    [("purge", "Purge", Removal::Purge), ("delete", "Delete", Removal::Delete)];

pub async fn ask(request: &PageRequest) -> PageResult<Confirmation> {
    let &(word, verb, removal) = request.params.choice("do", &REMOVALS)?;
    let targets = read_targets(request, removal).await?;
    let checks: Vec<_> = targets.iter().map(|one| one.missing_right(request)).collect();
    let lacking: Vec<_> = join_all(checks).await;
    let queues = counted(targets.len() as u64, "queue");
    let rows = html! {
        @for (index, target) in targets.iter().enumerate() {
            tr {
                td {
                    (queue_link(request, target.name))
                    @if let Some(right) = lacking[index] { " " small { "needs " (right) } }
                    input type="hidden" name="queue" value=(target.name);
                    (seen_field(request, &uid_field(index), target.info.queue.uid))
                }
                td { (thousands(message_count(&target.info))) }
                td { (target.info.consumers.len()) }
            }
        }
    };
    let content = html! {
        p {
            @match removal {
                Removal::Purge => "Their messages are removed for good. The queues and their settings stay.",
                Removal::Delete => "They are deleted for good, with their messages, settings and schedules.",
            }
            input type="hidden" name="do" value=(word);
        }
        div.card { (table("Queues", "n2", columns(&["Queue", "Messages", "Consumers"]), rows)) }
        (name_field(&queues))
    };
    let message_total = targets.iter().map(|target| message_count(&target.info)).sum();
    let commands = targets.iter().map(|target| target.command(request));
    Ok(Confirmation {
        section: "queues",
        title: format!("{verb} {queues}"),
        content,
        command: commands.reduce(ShellCommand::then).expect("an empty selection was refused"),
        button: format!("{verb} {queues} with {}", messages(message_total)),
        is_destructive: true,
        missing: lacking.into_iter().flatten().next(),
        back: request.link("queues"),
    })
}

pub async fn run(request: &PageRequest) -> PageResult<Done> {
    let removal = request.params.choice("do", &REMOVALS)?.2;
    let targets = read_targets(request, removal).await?;
    let queues = counted(targets.len() as u64, "queue");
    check_name_field(request, &queues)?;
    for (index, RemovalTarget { name, info, .. }) in targets.iter().enumerate() {
        if request.params.seen(&uid_field(index)) != Some(info.queue.uid) {
            return Err(PageError::Input(format!(
                "Nothing was changed: {name} was created again meanwhile. Select the queues again."
            )));
        }
    }
    let mut removed = 0;
    for (index, target) in targets.iter().enumerate() {
        let uid = target.info.queue.uid;
        let outcome = match removal {
            Removal::Purge => target.purge(request, uid).await.map(|count| removed += count),
            Removal::Delete => target.delete(request, uid).await,
        };
        if let Err(error) = outcome {
            let progress = html! {
                "It stopped at " (name(target.name)) ", after " (index) " of " (queues)
                " in the order of their names. Those that follow are unchanged."
            };
            return Err(PageError::Interrupted(progress, Box::new(error)));
        }
    }
    let notice = match removal {
        Removal::Purge => html! { "The purge of " (queues) " has removed " (messages(removed)) "." },
        Removal::Delete => html! { "Deleted " (queues) "." },
    };
    Ok(Done::new(notice, request.link("queues")))
}

/// Reads the selected queues, sorted by name. If any of them is protected, none is removed.
async fn read_targets(request: &PageRequest, removal: Removal) -> PageResult<Vec<RemovalTarget<'_>>> {
    let names: BTreeSet<&str> = request.params.all("queue").collect();
    if !(1..=QUEUES_MAX).contains(&names.len()) {
        return Err(PageError::Input(format!("Select from 1 to {QUEUES_MAX} queues in the list.")));
    }
    let reads: Vec<_> = names.into_iter().map(|name| RemovalTarget::read(request, name, removal)).collect();
    try_join_all(reads).await
}

fn uid_field(index: usize) -> String {
    format!("uid-{index}")
}
