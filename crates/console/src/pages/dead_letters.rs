//! Dead letters and parked messages of all queues. Dead letters are grouped by origin and reason, so that one
//! bug shows as one group.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use maud::{Html, html};
use phalanx_client::{
    AccessAction, Peek, QueueFilter, QueueOrder, QueueStats, QueueStatsPage, QueueStatsQuery,
};
use phalanx_operator::messages::filter::{REASON, SOURCE, and_equals};
use phalanx_operator::messages::{DeadLetter, DeadLetterQueues, InspectedQueue, dead_letter_queues};
use tokio::time::Instant;

use super::message::read_message;
use crate::html::batch::body_excerpt;
use crate::html::queue_table;
use crate::html::text::{Visible, counted, excerpt, messages, minute, thousands};
use crate::html::widgets::{
    Tone, banner, button, card, columns, empty, offset_links, pager, queue_link, table,
};
use crate::queue_facts::inspect;
use crate::web::error::PageResult;
use crate::web::permissions::Permissions;
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const QUEUES_PER_PAGE: u32 = 10;
/// The fullest queues, which are ordered by their messages.
const RANKED_QUEUES_MAX: u32 = 1_000;
/// Messages of each queue that are counted, and the longest time for it.
const COUNTED_MESSAGES_MAX: u64 = 10_000;
const COUNT_TIME_MAX: Duration = Duration::from_secs(3);
const PEEK_PAGE_MESSAGES: u32 = 1_000;
const GROUPS_SHOWN: usize = 8;
const EXCERPT_CHARS: usize = 80;

/// Dead letters with one origin and one reason.
struct DeadLetterGroup {
    /// Origin of the newest dead letter in the group. `None` for messages that were sent here directly.
    origin: Option<DeadLetter>,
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
    let mut targets = request.queue_query();
    let mut parked = QueueStatsQuery::default();
    targets.filter = QueueFilter::DeadLetters;
    targets.order = QueueOrder::Waiting;
    targets.limit = RANKED_QUEUES_MAX;
    parked.filter = QueueFilter::Parked;
    parked.order = QueueOrder::Parked;
    parked.limit = QUEUES_PER_PAGE;
    let (targets, parked) = tokio::try_join!(request.queue_stats(&targets), request.queue_stats(&parked))?;
    let of_gateways =
        part(async { PageResult::Ok(dead_letter_queues(&request.client, request.protocols()).await) }).await;
    let of_gateways = of_gateways.unwrap_or_else(|_| DeadLetterQueues {
        gaps: vec!["the gateways did not answer".to_owned()],
        ..DeadLetterQueues::default()
    });
    let names = fullest_first(request, &targets, &of_gateways).await?;
    let total = names.len() as u64;
    let shown = names.iter().skip(offset.min(total) as usize).take(QUEUES_PER_PAGE as usize);
    let cards = join_all(shown.map(|queue| queue_card(request, queue))).await;
    let unlisted = targets.matching.saturating_sub(RANKED_QUEUES_MAX.into());
    let (previous, next) = offset_links(&request.here(), "offset", offset, QUEUES_PER_PAGE.into(), total);
    let content = html! {
        h1 { "Dead letters" }
        (queue_table::gaps(&targets))
        @for gap in &of_gateways.gaps {
            (banner(Tone::Warning, html! { "Queues may be missing here: " (Visible(gap)) "." }, html! {}))
        }
        @if total == 0 && of_gateways.gaps.is_empty() {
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
                (pager(html! { (counted(total + unlisted, "queue")) " take dead letters." }, previous, next))
            }
        }
        @if parked.matching > 0 { (parked_card(request, &parked)) }
    };
    Ok(Page::new("dead-letters", "Dead letters", content).into())
}

/// The dead letters that the totals of the nodes lack, because only gateways know their queues.
pub async fn count_of_gateways(request: &PageRequest) -> PageResult<u64> {
    let rows = gateway_rows(request, &dead_letter_queues(&request.client, request.protocols()).await).await?;
    Ok(rows.iter().map(|queue| queue.waiting + queue.delayed + queue.parked).sum())
}

async fn gateway_rows(request: &PageRequest, of_gateways: &DeadLetterQueues) -> PageResult<Vec<QueueStats>> {
    if of_gateways.names.is_empty() {
        return Ok(Vec::new());
    }
    let mut fullest = request.queue_query();
    fullest.order = QueueOrder::Waiting;
    fullest.limit = RANKED_QUEUES_MAX;
    let mut rows = request.viewer.stats.read(&request.admin, &fullest).await?.queues;
    rows.retain(|queue| !queue.is_dead_letter_target && of_gateways.contains(&queue.name));
    Ok(rows)
}

/// The queues that take dead letters.
async fn fullest_first(
    request: &PageRequest,
    targets: &QueueStatsPage,
    of_gateways: &DeadLetterQueues,
) -> PageResult<Vec<String>> {
    let mut waiting: BTreeMap<String, u64> = of_gateways.names.iter().map(|name| (name.clone(), 0)).collect();
    let rows = gateway_rows(request, of_gateways).await?;
    waiting.extend(rows.iter().chain(&targets.queues).map(|queue| (queue.name.clone(), queue.waiting)));
    let mut names: Vec<String> = waiting.keys().cloned().collect();
    names.sort_by_key(|name| std::cmp::Reverse(waiting[name]));
    Ok(names)
}

async fn queue_card(request: &PageRequest, name: &str) -> Html {
    let (queue, permissions) = tokio::join!(part(inspect(request, name)), Permissions::read(request, name));
    let queue = match queue {
        Ok(queue) => queue,
        Err(error) => {
            return html! { section.card { header { h2 { (queue_link(request, name)) } } (error.banner()) } };
        }
    };
    let browse = permissions.lacks(AccessAction::Browse);
    let manage = permissions.lacks(AccessAction::Manage);
    let count = if browse.is_none() { Some(count(request, &queue).await) } else { None };
    let is_empty = matches!(&count, Some(Ok(count)) if count.counted == 0 && count.is_complete);
    html! {
        section.card {
            header {
                h2 {
                    (queue_link(request, name)) " has "
                    (messages(queue.info.ready + queue.info.parked))
                }
                @if !is_empty {
                    (button("Search", &request.link_to("messages", name), "", browse))
                    (button(
                        "Send back …",
                        &request.link_to("start-job", name).with("do", "back"),
                        "",
                        manage,
                    ))
                }
            }
            @match &count {
                Some(Ok(count)) if !is_empty => (groups(request, name, count, &permissions)),
                Some(Err(error)) => (error.banner()),
                _ => {}
            }
        }
    }
}

async fn count(request: &PageRequest, queue: &InspectedQueue) -> PageResult<DeadLetterCount> {
    let mut by_cause: BTreeMap<Option<(String, String)>, DeadLetterGroup> = BTreeMap::new();
    let mut peek = Peek { max_messages: PEEK_PAGE_MESSAGES, body_bytes_max: Some(0), ..Peek::default() };
    let mut counted = 0;
    let started = Instant::now();
    let is_complete = loop {
        let page = queue.peek(peek.clone()).await?;
        for peeked in page.messages {
            let origin = queue.dead_letter(&peeked);
            let key = origin.as_ref().map(|origin| (origin.source.clone(), origin.reason.clone()));
            let count = by_cause.get(&key).map_or(0, |group| group.count) + 1;
            let newest = peeked.sequence;
            let newest_at = peeked.enqueued;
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
        let read = read_message(request, &queue.info.queue.name, group.newest, Some(EXCERPT_CHARS * 4)).await;
        group.example = read
            .map(|peeked| {
                body_excerpt(request.protocols(), &peeked.message, &queue.view(&peeked), EXCERPT_CHARS)
            })
            .unwrap_or_default();
    });
    join_all(examples).await;
    Ok(DeadLetterCount { groups, counted, is_complete })
}

fn groups(request: &PageRequest, queue: &str, count: &DeadLetterCount, permissions: &Permissions) -> Html {
    let rows = html! {
        @for group in count.groups.iter().take(GROUPS_SHOWN) {
            @let found = request.link_to("messages", queue).with("filter", filter(group.origin.as_ref()));
            tr {
                td {
                    @if let Some(origin) = &group.origin {
                        (queue_link(request, &origin.source))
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

/// The filter that finds a group.
fn filter(origin: Option<&DeadLetter>) -> String {
    origin.map_or_else(
        || format!("not exists({SOURCE})"),
        |origin| and_equals(&and_equals("", SOURCE, &origin.source), REASON, &origin.reason),
    )
}

fn parked_card(request: &PageRequest, parked: &QueueStatsPage) -> Html {
    let rows = html! {
        @for queue in &parked.queues {
            @let list = request.link_to("messages", &queue.name).with("state", "parked");
            tr {
                td { (queue_link(request, &queue.name)) }
                td { (thousands(queue.parked.saturating_sub(queue.deferred))) }
                td { (button("Look at them", &list, "", None)) }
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
