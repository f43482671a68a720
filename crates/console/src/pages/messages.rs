//! The messages of a queue: searched without being consumed, and selected for a job.

use std::time::Duration;

use maud::{Html, html};
use phalanx_client::{AccessAction, MessageState, Peek, PeekState, Peeked, QueueInfo};
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_operator::messages::{InspectedQueue, MessageView};
use tokio::time::Instant;

use super::export;
use super::message::{self, reason};
use crate::html::batch::body_excerpt;
use crate::html::text::{thousands, time};
use crate::html::widgets::{
    button, empty, hidden_fields, name, options, pager, queue_link, refused_button, table, tabs,
};
use crate::queue_facts::{count_in, inspect, subscription_names};
use crate::selection::{MessageSearch, STATES};
use crate::web::error::{PageError, PageResult};
use crate::web::link::Link;
use crate::web::params::Choice;
use crate::web::permissions::Permissions;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const ROWS_PER_PAGE: usize = 50;
/// Bytes of each body that the list reads, and characters that it shows.
const EXCERPT_BYTES: u32 = 512;
const EXCERPT_CHARS: usize = 120;
/// Messages that one call returns while matches are only counted.
const COUNT_PAGE_MESSAGES: u32 = 1_000;
/// A search stops after this time, and says how far it has come.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

/// Whether the newest message comes first.
const ORDERS: [Choice<bool>; 2] = [("newest", "Newest first", true), ("oldest", "Oldest first", false)];
const AGES: [Choice<()>; 5] = [
    ("", "Sent at any time", ()),
    ("15m", "Sent in the last 15 minutes", ()),
    ("1h", "Sent in the last hour", ()),
    ("1d", "Sent in the last day", ()),
    ("7d", "Sent in the last week", ()),
];

/// What a search has found, from where it began.
#[derive(Default)]
struct SearchResult {
    rows: Vec<(Peeked, MessageView)>,
    found: u64,
    looked_at: u64,
    /// Where the next page begins.
    next_sequence: Option<u64>,
    /// Whether the search has reached the end of the queue.
    is_complete: bool,
    is_newest_first: bool,
}

pub async fn show(request: &PageRequest) -> PageResult {
    let queue = request.name();
    let search = MessageSearch::of(&request.params, request.now)?;
    let (inspected, permissions, subscription) =
        tokio::join!(inspect(request, queue), Permissions::read(request, queue), subscription_names(request));
    let inspected = inspected?;
    let is_subscription = subscription?.is_some();
    let info = &inspected.info;
    let open = request.params.number("open")?.filter(|sequence| *sequence > 0);
    let (result, panel) = tokio::join!(run_search(request, &inspected, &search), async {
        Some(message::panel(request, open?, &inspected, &permissions).await)
    });
    let first_page = request.here().without(&["from", "open", "view", "part"]);
    let states = STATES.map(|(word, label, state)| {
        let label = format!("{label} {}", thousands(count_in(info, state)));
        (label, first_page.clone().with("state", word), state == search.state.2)
    });
    let content = html! {
        div.head {
            div { p { (queue_link(request, queue)) } h1 { "Messages in " (name(queue)) } }
            @if !is_subscription && !queue.starts_with(RESERVED_PREFIX) {
                (button(
                    "Send one",
                    &request.link_to("send", queue),
                    "",
                    permissions.lacks(AccessAction::Send),
                ))
            }
        }
        (tabs("State", states))
        (search_form(request, &search, result.as_ref().ok(), info))
        div.split {
            @match &result {
                Ok(result) => (list(request, &search, result, &permissions, is_subscription)),
                Err(error) => (error.banner()),
            }
            (panel.unwrap_or_default())
        }
    };
    let has_dead_letters = result.iter().flat_map(|result| &result.rows).any(is_dead_letter);
    let page = Page::new(
        if has_dead_letters { "dead-letters" } else { "queues" },
        format!("Messages in {queue}"),
        content,
    );
    Ok(Page { status: result.as_ref().err().map_or(page.status, PageError::status), ..page }.into())
}

async fn run_search(
    request: &PageRequest,
    queue: &InspectedQueue,
    search: &MessageSearch,
) -> PageResult<SearchResult> {
    let from_sequence = request.params.number("from")?.unwrap_or(0);
    let newest_first = request.params.choice("order", &ORDERS)?.2;
    let peek = Peek { from_sequence, newest_first, ..search.peek() };
    match scan(queue, search, peek.clone()).await {
        // Older nodes can only begin with the oldest message.
        Err(PageError::Cluster(error)) if error.is_unsupported() && newest_first => {
            scan(queue, search, Peek { newest_first: false, ..peek }).await
        }
        result => result,
    }
}

/// Reads a page of matches. With conditions it goes on to count the others, without their bodies.
async fn scan(queue: &InspectedQueue, search: &MessageSearch, mut peek: Peek) -> PageResult<SearchResult> {
    let mut result = SearchResult { is_newest_first: peek.newest_first, ..SearchResult::default() };
    let started = Instant::now();
    loop {
        // One more than a page tells whether another one follows.
        let wanted = (ROWS_PER_PAGE + 1).saturating_sub(result.rows.len());
        (peek.max_messages, peek.body_bytes_max) =
            if wanted > 0 { (wanted as u32, Some(EXCERPT_BYTES)) } else { (COUNT_PAGE_MESSAGES, Some(0)) };
        let page = queue.peek(peek.clone()).await?;
        result.found += page.messages.len() as u64;
        result.looked_at += page.looked_at;
        for peeked in page.messages.into_iter().take(wanted) {
            let view = queue.view(&peeked);
            result.rows.push((peeked, view));
        }
        result.is_complete = page.next_sequence.is_none();
        let has_enough = result.rows.len() > ROWS_PER_PAGE && !search.has_conditions();
        match page.next_sequence {
            Some(next) if !has_enough && started.elapsed() < SEARCH_TIME_MAX => peek.from_sequence = next,
            next => {
                result.next_sequence =
                    result.rows.get(ROWS_PER_PAGE).map(|(peeked, _)| peeked.sequence).or(next);
                result.rows.truncate(ROWS_PER_PAGE);
                return Ok(result);
            }
        }
    }
}

fn search_form(
    request: &PageRequest,
    search: &MessageSearch,
    result: Option<&SearchResult>,
    info: &QueueInfo,
) -> Html {
    let is_newest_first = result.is_none_or(|result| result.is_newest_first);
    let command = search.add_to_command(request.command("queue peek").argument(request.name()));
    let is_from_start = request.params.text("from").is_empty();
    html! {
        section.card {
            form.row.search action="messages" role="search" aria-label="Messages" {
                (hidden_fields(&request.link_to("messages", request.name()).with("state", search.state.0)))
                input.grow name="filter" value=(search.filter) aria-label="Headers"
                    placeholder="Headers or properties: country = 'de'" autocapitalize="none";
                input name="body" value=(search.body) aria-label="Body contains" placeholder="Body contains"
                    size="14" autocapitalize="none";
                input name="key" value=(search.key) aria-label="Ordering key" placeholder="Ordering key"
                    size="11" autocapitalize="none";
                select name="newer" aria-label="Time" {
                    (options(&AGES, &search.newer))
                    @if AGES.iter().all(|age| age.0 != search.newer) {
                        option value=(search.newer) selected { "Sent in the last " (search.newer) }
                    }
                }
                select name="order" aria-label="Order" {
                    (options(&ORDERS, if is_newest_first { "newest" } else { "oldest" }))
                }
                button { "Search" }
            }
            footer {
                div.grow { (command.flag("newest-first", is_newest_first)) }
                @if let Some(result) = result.filter(|_| search.has_conditions()) {
                    span #found.quiet {
                        (thousands(result.found)) " found, "
                        @if result.is_complete && is_from_start { "all " (thousands(result.looked_at)) }
                        @else {
                            (thousands(result.looked_at)) " of " (thousands(count_in(info, search.state.2)))
                        }
                        " looked at"
                    }
                }
            }
        }
    }
}

fn list(
    request: &PageRequest,
    search: &MessageSearch,
    result: &SearchResult,
    permissions: &Permissions,
    is_subscription: bool,
) -> Html {
    let here = request.here().without(&["open", "view", "part"]);
    let first = (!request.params.text("from").is_empty()).then(|| here.clone().without(&["from"]));
    let next = result.next_sequence.map(|next| here.clone().with("from", next));
    let position = html! { @if let Some(first) = &first { a href=(first) { "Back to the first page" } } };
    let foot = html! { @if first.is_some() || next.is_some() { (pager(position, None, next)) } };
    if result.rows.is_empty() {
        let text = match (search.has_conditions(), result.is_complete) {
            (_, false) => "Nothing was found so far. Next searches on.",
            (true, true) => "No message fits.",
            (false, true) => "There are no messages here.",
        };
        return html! { section.card { (empty(text, None)) (foot) } };
    }
    let open = request.params.number("open").ok().flatten();
    let head = html! {
        th {
            input #select-all type="checkbox" aria-label="Select all of this page" hidden; span.unseen {
                "Selected"
            }
        }
        th { "Sequence" } th { "Sent" } th { "State" } th { "Body" }
    };
    let rows = html! {
        @for (peeked, view) in &result.rows {
            (row(request, &here, peeked, view, Some(peeked.sequence) == open))
        }
    };
    html! {
        form #selection.card action="start-job" {
            (hidden_fields(&search.add_to_link(request.link_to("start-job", request.name()))))
            header {
                b #selected { @if search.has_conditions() { "All found" } @else { "All" } " messages" }
                (actions(search, result, permissions, is_subscription))
            }
            (table("Messages", "messages", head, rows))
            (foot)
            footer { (export::buttons()) }
        }
    }
}

/// The action buttons. Without a selection, they apply to all matches of the search, which the next page
/// counts.
fn actions(
    search: &MessageSearch,
    result: &SearchResult,
    permissions: &Permissions,
    is_subscription: bool,
) -> Html {
    let has_parked = result.rows.iter().any(|(peeked, _)| peeked.state == PeekState::Parked);
    let has_leased = result.rows.iter().any(|(peeked, _)| matches!(peeked.state, PeekState::Leased { .. }));
    let can_leave = search.state.2 != Some(MessageState::Leased);
    let has_dead_letters = can_leave && result.rows.iter().any(is_dead_letter);
    let buttons = [
        ("back", "Send back …", "primary", has_dead_letters),
        ("redrive", "Redrive …", if has_dead_letters { "" } else { "primary" }, has_parked),
        ("end-lease", "End leases …", "", has_leased),
        ("move", "Move …", "", can_leave),
        ("delete", "Delete …", "danger", can_leave && (has_parked || !is_subscription)),
    ];
    html! {
        @for (word, label, style, _) in buttons.into_iter().filter(|button| button.3) {
            @if let Some(right) = permissions.lacks(AccessAction::Manage) { (refused_button(label, right)) }
            @else { button name="do" value=(word) class=(style) { (label) } }
        }
    }
}

fn row(request: &PageRequest, here: &Link, peeked: &Peeked, view: &MessageView, is_open: bool) -> Html {
    let sequence = peeked.sequence;
    html! {
        tr.open[is_open] {
            td { input type="checkbox" name="seq" value=(sequence) aria-label={ "Select " (sequence) }; }
            td { a href=(here.clone().with("open", sequence)) { (thousands(sequence)) } }
            td { (time(peeked.enqueued)) }
            td { (reason(peeked, view)) }
            td { (body_excerpt(request.protocols(), &peeked.message, view, EXCERPT_CHARS)) }
        }
    }
}

fn is_dead_letter((_, view): &(Peeked, MessageView)) -> bool {
    view.dead_letter.is_some()
}
