//! The log on a topic's page: its tail, one page of it, or the matches of a search.

use std::time::Duration;

use maud::{Html, html};
use phalanx_operator::messages::{InspectedTopic, LogEntry, LogSearch, LogSearchPage};
use tokio::time::Instant;

use super::export;
use super::message::{self, ShownMessage};
use crate::html::batch::body_excerpt;
use crate::html::text::{excerpt, thousands, time};
use crate::html::widgets::{button, card, columns, empty, hidden_fields, pager, table};
use crate::web::error::PageResult;
use crate::web::link::Link;
use crate::web::request::PageRequest;

pub const ROWS_PER_PAGE: usize = 20;
/// A search stops after this time, and says how far it has come.
pub const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
const EXCERPT_CHARS: usize = 120;
const KEY_CHARS: usize = 40;

pub async fn inspect(request: &PageRequest, topic: &str) -> PageResult<InspectedTopic> {
    Ok(Box::pin(request.console.reader.topic(&request.client, topic)).await?)
}

pub fn search_of(request: &PageRequest) -> LogSearch {
    LogSearch {
        filter: request.params.typed("filter").to_owned(),
        body_contains: request.params.text("body").to_owned(),
        key: request.params.text("key").to_owned(),
    }
}

/// Reads a page, and returns it with its start. Unless `from` is given, a search begins with the oldest entry.
/// Without a search, people look for the newest.
pub async fn read_page(
    topic: &InspectedTopic,
    search: &LogSearch,
    from: Option<u64>,
    deadline: Instant,
) -> PageResult<(u64, LogSearchPage)> {
    let from = from.or((*search != LogSearch::default()).then_some(0));
    let start = from.unwrap_or(topic.positions.end.saturating_sub(ROWS_PER_PAGE as u64));
    let page = topic.search(search, start, ROWS_PER_PAGE, deadline).await?;
    if from.is_some() || !page.entries.is_empty() {
        return Ok((start, page));
    }
    // The log may end with positions that a restore has skipped.
    let start = topic.page_before(topic.positions.end, ROWS_PER_PAGE as u64).await?;
    Ok((start, topic.search(search, start, ROWS_PER_PAGE, deadline).await?))
}

/// The page of a topic with the search of this request, from a position on.
pub fn link(request: &PageRequest, topic: &str, from: u64) -> Link {
    let LogSearch { filter, body_contains, key } = search_of(request);
    request
        .link_to("topic", topic)
        .with("filter", filter)
        .with("body", body_contains)
        .with("key", key)
        .with("from", from)
}

pub async fn read_entry(topic: &InspectedTopic, position: u64) -> PageResult<LogEntry> {
    let found = topic.search(&LogSearch::default(), position, 1, Instant::now()).await?.entries.pop();
    found.filter(|found| found.position == position).ok_or_else(|| message::gone(position))
}

/// The list, next to the entry that is open.
pub async fn section(request: &PageRequest) -> PageResult<Html> {
    let topic = inspect(request, request.name()).await?;
    let search = search_of(request);
    let list = Box::pin(read_list(request, &topic, &search, request.params.number("from")?)).await;
    let panel = match request.params.number("open")? {
        Some(position) => read_entry(&topic, position).await.and_then(|entry| panel(request, &topic, &entry)),
        None => Ok(html! {}),
    };
    Ok(html! {
        (search_form(request, &request.link_to("topic", request.name())))
        div.split {
            (list.unwrap_or_else(|error| error.banner()))
            (panel.unwrap_or_else(|error| error.banner()))
        }
    })
}

pub fn search_form(request: &PageRequest, page: &Link) -> Html {
    let search = search_of(request);
    let command = request.command("topic search").argument(request.name()).option("filter", &search.filter);
    let command = command.option("body-contains", &search.body_contains).option("key", &search.key);
    html! {
        form.card action=(page.page()) role="search" aria-label="Log" {
            div.row.search {
                (hidden_fields(&page.clone().with("kind", "topic")))
                input.grow name="filter" value=(search.filter) aria-label="Headers"
                    placeholder="Headers or properties, such as country = 'de'" autocapitalize="none";
                input name="body" value=(search.body_contains) aria-label="Body contains"
                    placeholder="Body contains" size="14" autocapitalize="none";
                input name="key" value=(search.key) aria-label="Key" placeholder="Key" size="11"
                    autocapitalize="none";
                button { "Search" }
            }
            footer { div.grow { (command) } (export::buttons()) }
        }
    }
}

pub fn headings(has_offsets: bool) -> Html {
    if has_offsets {
        columns(&["Offset", "Time", "Key", "Headers", "Value"])
    } else {
        columns(&["Sequence", "Published", "Routing key", "Body"])
    }
}

/// The cells of an entry, which opens on the page `here`.
pub fn cells(request: &PageRequest, topic: &InspectedTopic, entry: &LogEntry, here: Link) -> Html {
    let message = &entry.message;
    let headers = phalanx_client::headers::user_headers(message)
        .map(|(name, value)| [name.as_bytes(), value].join(&b'='));
    html! {
        td { a href=(here.with("open", entry.position)) { (thousands(entry.position)) } }
        td { (time(entry.time)) }
        @if topic.has_offsets {
            td { (excerpt(&message.group, KEY_CHARS)) }
            td.quiet { (excerpt(&headers.collect::<Vec<_>>().join(&b' '), KEY_CHARS)) }
        } @else {
            td { (excerpt(message.routing_key.as_bytes(), KEY_CHARS)) }
        }
        td { (body_excerpt(request.protocols(), message, &topic.view(entry), EXCERPT_CHARS)) }
    }
}

fn panel(request: &PageRequest, topic: &InspectedTopic, entry: &LogEntry) -> PageResult<Html> {
    let again = request.link_to("send-again", request.name()).with("open", entry.position);
    let shown = ShownMessage {
        noun: if topic.has_offsets { "Offset" } else { "Message" },
        position: entry.position,
        message: &entry.message,
        view: &topic.view(entry),
        past: &[],
        facts: html! { dt { "Published" } dd { (time(entry.time)) } },
        buttons: html! { @if !topic.is_internal() { (button("Send again …", &again, "", None)) } },
    };
    message::render(request, &shown)
}

async fn read_list(
    request: &PageRequest,
    topic: &InspectedTopic,
    search: &LogSearch,
    from: Option<u64>,
) -> PageResult<Html> {
    let (from, page) = read_page(topic, search, from, Instant::now() + SEARCH_TIME_MAX).await?;
    let mut previous = None;
    if from > topic.positions.start && *search == LogSearch::default() {
        previous = Some(topic.page_before(from, ROWS_PER_PAGE as u64).await?);
    }
    Ok(list(request, topic, from, previous, &page))
}

fn list(
    request: &PageRequest,
    topic: &InspectedTopic,
    from: u64,
    previous: Option<u64>,
    page: &LogSearchPage,
) -> Html {
    let at = |from| link(request, request.name(), from);
    let is_search = search_of(request) != LogSearch::default();
    let open = request.params.number("open").ok().flatten();
    let rows = html! {
        @for entry in &page.entries {
            tr.open[open == Some(entry.position)] { (cells(request, topic, entry, at(from))) }
        }
    };
    let has_earlier = from > topic.positions.start;
    let nothing = match (is_search, page.next) {
        (true, Some(_)) => "Nothing was found so far. Next searches on.",
        (true, None) => "Nothing fits.",
        (false, _) => {
            "No message is stored here. Without retention, a topic keeps only what a subscription has not \
             settled."
        }
    };
    let content = html! {
        @if page.entries.is_empty() { (empty(nothing, None)) }
        @else { (table("Log", "messages", headings(topic.has_offsets), rows)) }
        @if has_earlier || page.next.is_some() {
            (pager(html! { a href=(at(0)) { "To the beginning" } }, previous.map(at), page.next.map(at)))
        }
    };
    let found = html! {
        @if is_search {
            span #found.quiet { (page.entries.len()) " found, " (thousands(page.looked_at)) " looked at" }
        }
    };
    card("Log", found, content)
}
