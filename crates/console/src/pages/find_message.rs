//! The search within messages: its matches, and what it did not scan.

use std::time::Duration;

use maud::{Html, html};
use phalanx_gateway::objects::Stored;
use phalanx_operator::messages::{GlobalSearch, SearchGap, SearchHit};

use crate::html::text::{NO_VALUE, Visible, thousands, time};
use crate::html::widgets::{Tone, banner, card, columns, hidden_fields, table};
use crate::objects::stored_link;
use crate::web::error::PageError;
use crate::web::link::Link;
use crate::web::request::PageRequest;

/// Time limit of a search, counted from the start of the request. It is shorter than the deadline of a page.
const TIME_MAX: Duration = Duration::from_secs(5);
const MESSAGES_MAX: u64 = 200_000;
const HITS_SHOWN: usize = 100;
const GAPS_SHOWN: usize = 20;

/// The search for `text` in messages alone.
pub fn link(request: &PageRequest, text: &str) -> Link {
    request.link("find").with("q", text).with("messages", 1)
}

pub async fn section(request: &PageRequest, text: &str) -> Html {
    let search = GlobalSearch {
        text: text.to_owned(),
        namespace: None,
        name_part: request.params.typed("within").to_owned(),
        messages_max: MESSAGES_MAX,
        time_max: TIME_MAX.saturating_sub(request.now.elapsed().unwrap_or_default()),
    };
    let report = match Box::pin(request.console.reader.search_all(&request.client, &search)).await {
        Ok(report) => report,
        Err(error) => return PageError::from(error).banner(),
    };
    let tone = if report.gaps.is_empty() { Tone::Well } else { Tone::Warning };
    let summary = html! {
        (report.summary(&search))
        @if report.hits.is_empty() { " Queues do not keep what was acknowledged or discarded." }
    };
    let command = request.cluster_command("find").flag("message", true);
    html! {
        form.card.row.search action="find" {
            (hidden_fields(&link(request, "")))
            input.grow type="search" name="q" value=(text) aria-label="Id or text" autocapitalize="none";
            input type="search" name="within" value=(search.name_part) placeholder="Any queue or topic"
                aria-label="A part of the names of queues and topics" autocapitalize="none";
            button.primary { "Search messages" }
        }
        (banner(tone, summary, html! {}))
        @if !report.hits.is_empty() { (hits(request, &report.hits, text)) }
        @if !report.gaps.is_empty() { (gaps(request, &report.gaps)) }
        p.quiet {
            "This search ends after " (thousands(MESSAGES_MAX)) " messages or " (TIME_MAX.as_secs())
            " seconds. The command line goes further:"
        }
        (command.option("within", &search.name_part).argument(text))
    }
}

fn hits(request: &PageRequest, all: &[SearchHit], text: &str) -> Html {
    let rows = html! {
        @for hit in all.iter().take(HITS_SHOWN) {
            @let open = from_position(&hit.namespace, &hit.stored, hit.position).with("open", hit.position);
            tr {
                td { (location(request, &hit.namespace, Some(&hit.stored), &hit.shown_name)) }
                td { a href=(open) { (thousands(hit.position)) } }
                td { (hit.state) }
                td { (time(hit.time)) }
                td { (Visible(&hit.field)) }
                td {
                    @for (index, piece) in hit.excerpt.split(text).enumerate() {
                        @if index > 0 { mark { (Visible(text)) } }
                        (Visible(piece))
                    }
                }
            }
        }
    };
    let head = columns(&["Where", "Message", "State", "Sent", "Found in", "Text"]);
    card("Messages", shown_of(HITS_SHOWN, all.len()), table("Messages", "messages", head, rows))
}

fn gaps(request: &PageRequest, all: &[SearchGap]) -> Html {
    let rows = html! {
        @for gap in all.iter().take(GAPS_SHOWN) {
            tr {
                td { (location(request, &gap.namespace, gap.stored.as_ref(), &gap.shown_name)) }
                td {
                    @if let Some(stored) = gap.stored.as_ref().filter(|_| gap.from > 0) {
                        a href=(from_position(&gap.namespace, stored, gap.from)) { (thousands(gap.from)) }
                    } @else { (NO_VALUE) }
                }
                td { (Visible(&gap.reason)) }
            }
        }
    };
    let head = columns(&["Where", "From message", "Why"]);
    card("Not searched", shown_of(GAPS_SHOWN, all.len()), table("Not searched", "", head, rows))
}

fn location(request: &PageRequest, namespace: &str, stored: Option<&Stored>, shown_name: &str) -> Html {
    let names_namespace = !namespace.is_empty() && (stored.is_none() || namespace != request.namespace());
    html! {
        @if let Some(stored) = stored {
            a.name href=(stored_link(namespace, stored)) { (Visible(shown_name)) }
        }
        @if names_namespace { span.quiet { " in " (Visible(namespace)) } }
    }
}

fn from_position(namespace: &str, stored: &Stored, position: u64) -> Link {
    let page = if matches!(stored, Stored::Topic(_)) { "topic" } else { "messages" };
    stored_link(namespace, stored).at(page).with("from", position)
}

fn shown_of(shown: usize, all: usize) -> Html {
    html! { @if all > shown { span.quiet { (shown) " of " (thousands(all as u64)) } } }
}
