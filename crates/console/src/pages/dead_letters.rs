//! Dead letters of all queues, counted by origin and reason, because one bug is one group. Parked messages,
//! too.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use maud::{Markup, html};
use phalanx_client::headers::dead_letter::{QUEUE, REASON};
use phalanx_client::{
    AccessAction, Peek, QueueFilter, QueueOrder, QueueStats, QueueStatsPage, QueueStatsQuery,
};
use tokio::time::Instant;

use super::message::read_message;
use crate::html::queue_table;
use crate::html::text::{counted, excerpt, messages, minute, thousands};
use crate::html::widgets::{button, card, columns, empty, offset_links, pager, queue_link, table};
use crate::queue_facts::DeadLetterOrigin;
use crate::web::error::PageResult;
use crate::web::permissions::Permissions;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const QUEUES_PER_PAGE: u32 = 10;
/// Messages of each queue that are counted, and the longest time for it.
const COUNTED_MESSAGES_MAX: u64 = 10_000;
const COUNT_TIME_MAX: Duration = Duration::from_secs(3);
const PEEK_PAGE_MESSAGES: u32 = 1_000;
const GROUPS_SHOWN: usize = 8;
const EXCERPT_CHARS: usize = 80;

/// Dead letters with one origin and one reason.
struct DeadLetterGroup {
    /// That of the newest of them. `None`: messages that somebody has sent here directly.
    origin: Option<DeadLetterOrigin>,
    count: u64,
    newest: u64,
    newest_at: SystemTime,
    example: String,
}

/// What was counted in one queue. The largest group first.
struct DeadLetterCount {
    groups: Vec<DeadLetterGroup>,
    counted: u64,
    is_complete: bool,
}

pub async fn show(request: &PageRequest) -> PageResult {
    let offset = request.params.number("offset")?.unwrap_or(0);
    let (mut targets, mut parked) = (QueueStatsQuery::default(), QueueStatsQuery::default());
    (targets.filter, targets.order, targets.limit) =
        (QueueFilter::DeadLetters, QueueOrder::Waiting, QUEUES_PER_PAGE);
    targets.offset = u32::try_from(offset).unwrap_or(u32::MAX);
    (parked.filter, parked.order, parked.limit) = (QueueFilter::Parked, QueueOrder::Parked, QUEUES_PER_PAGE);
    let (targets, parked) = tokio::try_join!(request.queue_stats(&targets), request.queue_stats(&parked))?;
    let cards = join_all(targets.queues.iter().map(|queue| queue_card(request, queue))).await;
    let (previous, next) =
        offset_links(&request.here(), "offset", offset, QUEUES_PER_PAGE.into(), targets.matching);
    let content = html! {
        h1 { "Dead letters" }
        (queue_table::gaps(&targets))
        @if targets.matching == 0 {
            @let command = request.command("queue update").argument("orders").option("dead-letter", "failed");
            section.card {
                (empty(
                    "No queue takes dead letters. Rejected and expired messages are dropped until a \
                     queue names a target:",
                    Some(command),
                ))
            }
        }
        @for card in cards { (card) }
        @if previous.is_some() || next.is_some() {
            section.card {
                (pager(html! { (counted(targets.matching, "queue")) " take dead letters." }, previous, next))
            }
        }
        @if parked.matching > 0 { (parked_card(request, &parked)) }
    };
    Ok(Page::new("dead-letters", "Dead letters", content).into())
}

async fn queue_card(request: &PageRequest, queue: &QueueStats) -> Markup {
    let permissions = Permissions::read(request, &queue.name).await;
    let (browse, manage) = (permissions.lacks(AccessAction::Browse), permissions.lacks(AccessAction::Manage));
    let count = if browse.is_none() { Some(count(request, &queue.name).await) } else { None };
    let is_empty = matches!(&count, Some(Ok(count)) if count.counted == 0 && count.is_complete);
    html! {
        section.card {
            header {
                h2 {
                    (queue_link(request, &queue.name)) " has "
                    (messages(queue.waiting + queue.delayed + queue.parked))
                }
                @if !is_empty {
                    (button("Search", &request.link_to("messages", &queue.name), "", browse))
                    (button(
                        "Send back …",
                        &request.link_to("start-job", &queue.name).with("do", "back"),
                        "",
                        manage,
                    ))
                }
            }
            @match &count {
                Some(Ok(count)) if !is_empty => (groups(request, &queue.name, count, &permissions)),
                Some(Err(error)) => (error.banner()),
                _ => {}
            }
        }
    }
}

async fn count(request: &PageRequest, queue: &str) -> PageResult<DeadLetterCount> {
    let mut by_cause: BTreeMap<Option<(String, String)>, DeadLetterGroup> = BTreeMap::new();
    let mut peek = Peek { max_messages: PEEK_PAGE_MESSAGES, body_bytes_max: Some(0), ..Peek::default() };
    let (mut counted, started) = (0, Instant::now());
    let is_complete = loop {
        let page = request.admin.peek(queue, peek.clone()).await?;
        for peeked in page.messages {
            let origin = DeadLetterOrigin::of(&peeked.message);
            let key = origin.as_ref().map(|origin| (origin.queue.clone(), origin.reason.clone()));
            let count = by_cause.get(&key).map_or(0, |group| group.count) + 1;
            let (newest, newest_at) = (peeked.sequence, peeked.enqueued);
            by_cause
                .insert(key, DeadLetterGroup { origin, count, newest, newest_at, example: String::new() });
            counted += 1;
        }
        match page.next_sequence {
            Some(next) if counted < COUNTED_MESSAGES_MAX && started.elapsed() < COUNT_TIME_MAX => {
                peek.from_sequence = next
            }
            next => break next.is_none(),
        }
    };
    let mut groups: Vec<DeadLetterGroup> = by_cause.into_values().collect();
    groups.sort_by_key(|group| std::cmp::Reverse(group.count));
    let examples = groups.iter_mut().take(GROUPS_SHOWN).map(|group| async {
        let read = read_message(request, queue, group.newest, Some(EXCERPT_CHARS * 4)).await;
        group.example = read.map(|peeked| excerpt(&peeked.message.body, EXCERPT_CHARS)).unwrap_or_default();
    });
    join_all(examples).await;
    Ok(DeadLetterCount { groups, counted, is_complete })
}

fn groups(request: &PageRequest, queue: &str, count: &DeadLetterCount, permissions: &Permissions) -> Markup {
    let rows = html! {
        @for group in count.groups.iter().take(GROUPS_SHOWN) {
            @let found = request.link_to("messages", queue).with("filter", filter(group.origin.as_ref()));
            tr {
                td {
                    @if let Some(origin) = &group.origin {
                        (queue_link(request, &origin.queue))
                    } @else {
                        span.quiet { "sent here directly" }
                    }
                }
                td {
                    @if let Some(origin) = &group.origin {
                        (excerpt(origin.reason.as_bytes(), EXCERPT_CHARS))
                        @if !origin.cause.is_empty() {
                            br; small { (excerpt(origin.cause.as_bytes(), EXCERPT_CHARS)) }
                        }
                    }
                }
                td {
                    a.name href=(found.clone().with("open", group.newest)) {
                        @if group.example.is_empty() {
                            "Message " (thousands(group.newest))
                        } @else {
                            (group.example)
                        }
                    }
                    " " small { (minute(group.newest_at)) }
                }
                td { a href=(found) { (thousands(group.count)) } }
                td {
                    @if group.origin.is_some() {
                        (button(
                            "Send these back …",
                            &found.at("start-job").with("do", "back"),
                            "",
                            permissions.lacks(AccessAction::Manage),
                        ))
                    }
                }
            }
        }
    };
    let head =
        html! { (columns(&["From", "Reason", "Newest message", "Count"])) th { span.unseen { "Action" } } };
    html! {
        (table("Dead letters by origin and reason", "n4", head, rows))
        @if !count.is_complete || count.groups.len() > GROUPS_SHOWN {
            footer { p.quiet {
                @if !count.is_complete { "Counted over the oldest " (messages(count.counted)) ". " }
                @if count.groups.len() > GROUPS_SHOWN {
                    "These are the largest " (GROUPS_SHOWN) " of "
                    (counted(count.groups.len() as u64, "group")) "."
                }
            } }
        }
    }
}

/// The filter over headers that finds a group.
fn filter(origin: Option<&DeadLetterOrigin>) -> String {
    let equals = |header: &str, text: &str| format!("{header} = '{}'", text.replace('\'', "''"));
    origin.map_or_else(
        || format!("not exists({QUEUE})"),
        |origin| format!("{} and {}", equals(QUEUE, &origin.queue), equals(REASON, &origin.reason)),
    )
}

fn parked_card(request: &PageRequest, parked: &QueueStatsPage) -> Markup {
    let rows = html! {
        @for queue in &parked.queues {
            @let list = request.link_to("messages", &queue.name).with("state", "parked");
            tr {
                td { (queue_link(request, &queue.name)) }
                td { (thousands(queue.parked)) } td { (button("Look at them", &list, "", None)) }
            }
        }
    };
    let head = html! { (columns(&["Queue", "Parked"])) th { span.unseen { "Action" } } };
    let all = html! {
        a href=(request.link("queues").with("only", "parked").with("order", "parked")) {
            (counted(parked.matching, "queue"))
        }
    };
    card(
        "Parked messages, which stay in their queues",
        all,
        table("Queues with parked messages", "n2", head, rows),
    )
}
