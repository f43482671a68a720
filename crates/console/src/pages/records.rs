//! The newest records in all partitions of a topic, or the first matches of a search in each.

use std::cmp::Reverse;
use std::time::SystemTime;

use futures::{StreamExt as _, stream};
use maud::{Html, html};
use phalanx_operator::messages::LogSearch;
use tokio::time::Instant;

use super::log::{self, ROWS_PER_PAGE, SEARCH_TIME_MAX};
use crate::html::text::{counted, thousands};
use crate::html::widgets::{card, empty, name, table};
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const PARALLEL_PARTITIONS_MAX: usize = 4;
const ROWS_MAX: usize = 100;
const UNFINISHED_SHOWN: usize = 50;

/// What was found in one or more partitions.
#[derive(Default)]
struct FoundRecords {
    rows: Vec<(SystemTime, Html)>,
    looked_at: u64,
    has_offsets: bool,
    /// The topics that were not read to their end, and where to go on.
    unfinished: Vec<(String, u64)>,
}

/// The topics that store the one that the request is about.
pub async fn topics(request: &PageRequest) -> PageResult<Vec<String>> {
    let protocol = request.params.text("protocol");
    Ok(Box::pin(request.console.reader.stored_topics(&request.client, protocol, request.name())).await?)
}

pub async fn show(request: &PageRequest) -> PageResult {
    let found = search_all(request, topics(request).await?).await;
    let here = request.link_to("records", request.name()).with("protocol", request.params.text("protocol"));
    let content = html! {
        h1 { "Records in " (name(request.name())) }
        (log::search_form(request, &here))
        @match found {
            Ok(found) => (list(request, &found)),
            Err(error) => (error.banner()),
        }
    };
    Ok(Page::new("topics", format!("Records in {}", request.name()), content).into())
}

async fn search_all(request: &PageRequest, topics: Vec<String>) -> PageResult<FoundRecords> {
    let deadline = Instant::now() + SEARCH_TIME_MAX;
    let mut searches = stream::iter(topics)
        .map(|topic| search_one(request, topic, deadline))
        .buffered(PARALLEL_PARTITIONS_MAX);
    let mut all = FoundRecords::default();
    while let Some(found) = searches.next().await.transpose()? {
        all.rows.extend(found.rows);
        all.looked_at += found.looked_at;
        all.has_offsets |= found.has_offsets;
        all.unfinished.extend(found.unfinished);
    }
    all.rows.sort_by_key(|(time, _)| Reverse(*time));
    Ok(all)
}

async fn search_one(request: &PageRequest, name: String, deadline: Instant) -> PageResult<FoundRecords> {
    if Instant::now() >= deadline {
        return Ok(FoundRecords { unfinished: vec![(name, 0)], ..FoundRecords::default() });
    }
    let topic = log::inspect(request, &name).await?;
    let search = log::search_of(request);
    let (_, page) = Box::pin(log::read_page(&topic, &search, None, deadline)).await?;
    let rows = page.entries.iter().rev().map(|entry| {
        let cells = log::cells(request, &topic, entry, log::link(request, &name, entry.position));
        let row = html! { tr { @if let Some(partition) = topic.partition() { td { (partition) } } (cells) } };
        (entry.time, row)
    });
    Ok(FoundRecords {
        rows: rows.collect(),
        looked_at: page.looked_at,
        has_offsets: topic.has_offsets,
        unfinished: page.next.map(|next| (name, next)).into_iter().collect(),
    })
}

fn list(request: &PageRequest, found: &FoundRecords) -> Html {
    let is_search = log::search_of(request) != LogSearch::default();
    // More could leave out a record of a busy partition that is newer than one which is shown.
    let rows_max = if is_search { ROWS_MAX } else { ROWS_PER_PAGE };
    let head = html! { @if found.has_offsets { th { "Partition" } } (log::headings(found.has_offsets)) };
    let rows = html! { @for (_, row) in found.rows.iter().take(rows_max) { (row) } };
    let counts = html! {
        @if is_search {
            span #found.quiet {
                @if found.rows.len() > rows_max { (rows_max) " of " }
                (found.rows.len()) " found, " (thousands(found.looked_at)) " looked at"
            }
        }
    };
    let content = html! {
        @if found.rows.is_empty() { (empty("No record was found.", None)) }
        @else { (table("Records", "messages", head, rows)) }
        @if !found.unfinished.is_empty() {
            footer { p.quiet {
                (counted(found.unfinished.len() as u64, "partition")) " may have more. Go on in"
                @for (topic, from) in found.unfinished.iter().take(UNFINISHED_SHOWN) {
                    " " a href=(log::link(request, topic, *from)) { (name(topic)) }
                }
            } }
        }
    };
    card(if is_search { "Found" } else { "Newest" }, counts, content)
}
