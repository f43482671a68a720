//! Where messages went: the discards of all namespaces, and the books of deleted objects.

use futures::future::BoxFuture;
use http::StatusCode;
use maud::{Html, html};
use phalanx_client::{Books, ResourceKind};
use phalanx_operator::books::{
    DiscardSurvey, ObjectBooks, discard_reasons, is_alarming, last_discard, shown_name,
};

use crate::html::books::{cards, pace};
use crate::html::text::{NO_VALUE, Visible, minute, thousands};
use crate::html::widgets::{Tone, banner, button, card, columns, name, state, table};
use crate::survey::ClusterSurvey;
use crate::web::error::PageResult;
use crate::web::link::Link;
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const ROWS_SHOWN: usize = 100;
/// Queues and topics that the line of the overview names.
const NAMED_MAX: usize = 3;

pub async fn show(request: &PageRequest) -> PageResult {
    if !request.name().is_empty() {
        return Ok(page_of_one(request, read(request).await?).into());
    }
    let survey = ClusterSurvey::read(request).await;
    let discards = &survey.discards;
    let content = html! {
        h1 { "Discarded messages" }
        div #discards.stack data-live {
            p {
                (discards.headline())
                @if discards.is_partial { " Some counts could not be read." }
            }
            @if !discards.rows.is_empty() { (list(request, discards)) }
        }
        (request.command("books"))
    };
    Ok(Page::new("overview", "Discarded messages", content).live().into())
}

/// The books of the queue, subscription or topic that the page is about.
pub async fn read(request: &PageRequest) -> PageResult<ObjectBooks> {
    part(Box::pin(ObjectBooks::of_name(&request.admin, request.name()))).await
}

/// `page`, or the books of what it is about if that is a binding or was deleted within the last day.
pub async fn or_deleted(request: &PageRequest, page: BoxFuture<'_, PageResult>) -> PageResult {
    let page = page.await;
    // A row of the books does not tell a binding from a subscription, and a binding has no other page.
    if page.is_err()
        && request.page == "queue"
        && request.name().contains('/')
        && matches!(part(request.admin.kind_of(request.name())).await, Ok(ResourceKind::Binding))
    {
        return Ok(page_of_one(request, read(request).await?).into());
    }
    let missing = match page {
        Err(error) if error.status() == StatusCode::NOT_FOUND => error,
        other => return other,
    };
    match read(request).await {
        Ok(books) if books.current.is_none() => {
            Ok(Page { status: StatusCode::NOT_FOUND, ..page_of_one(request, books) }.into())
        }
        _ => Err(missing),
    }
}

/// The line of the overview. There is none without discards.
pub fn line(request: &PageRequest, discards: &DiscardSurvey) -> Html {
    let more = discards.rows.len().saturating_sub(NAMED_MAX) as u64 + discards.omitted;
    let text = html! {
        "Discarded so far: "
        @for (index, (namespace, books)) in discards.rows.iter().take(NAMED_MAX).enumerate() {
            @if index > 0 { "; " }
            (owner(request, namespace, books)) ", " (discard_reasons(books))
        }
        @if more > 0 { "; and " (thousands(more)) " more" }
        "."
    };
    html! {
        @if !discards.rows.is_empty() {
            // A purge or a temporary queue must not keep the overview yellow for a day.
            div class=(if discards.has_alarm() { "banner warning" } else { "banner" }) {
                p { (text) }
                (button("Where they went", &request.link("books"), "", None))
            }
        }
    }
}

/// The warning on the page of an object. `None`: it has discarded nothing just now.
pub fn warning(read: &PageResult<ObjectBooks>) -> Option<Html> {
    let books = read.as_ref().ok()?.current.as_ref().filter(|books| books.ends.iter().any(is_alarming))?;
    let text =
        html! { "Messages were discarded in the last 10 minutes. So far: " (discard_reasons(books)) "." };
    Some(banner(Tone::Warning, text, html! {}))
}

fn page_of_one(request: &PageRequest, books: ObjectBooks) -> Page {
    let title = shown_name(request.name());
    let content = html! {
        div.head {
            h1 { (name(title)) @if books.current.is_none() { " was deleted" } }
            (button("Activity", &request.link_to("activity", request.name()), "", None))
        }
        (cards(&Ok(books), None))
        (request.command("books").argument(request.name()))
    };
    Page::new("", title, content)
}

fn list(request: &PageRequest, discards: &DiscardSurvey) -> Html {
    let rows = html! {
        @for (namespace, books) in discards.rows.iter().take(ROWS_SHOWN) {
            @let per_second = discards_per_second(books);
            tr {
                td { (owner(request, namespace, books)) }
                td { (discard_reasons(books)) }
                td {
                    @if books.ends.iter().any(is_alarming) {
                        (state(Tone::Warning, &thousands(books.discarded)))
                    } @else { (thousands(books.discarded)) }
                }
                td { (thousands(books.accepted)) }
                td { @if per_second > 0.0 { (pace(per_second)) } @else { (NO_VALUE) } }
                td { @if let Some(last) = last_discard(books) { (minute(last)) } }
            }
        }
    };
    let all = discards.rows.len() as u64 + discards.omitted;
    let aside = html! {
        span.quiet {
            @if discards.rows.len() > ROWS_SHOWN { (ROWS_SHOWN) " of " (thousands(all)) ", " }
            "counted over their whole lives"
        }
    };
    let head = columns(&["Name", "Why", "Discarded", "Accepted", "Recent average", "Last"]);
    let content = table("Discards", "n3 discards", head, rows);
    card("Queues and topics with a discard in the last day", aside, content)
}

fn discards_per_second(books: &Books) -> f64 {
    books.ends.iter().filter(|end| end.reason.is_discard()).map(|end| end.per_second).sum()
}

fn owner(request: &PageRequest, namespace: &str, books: &Books) -> Html {
    let shown = shown_name(&books.name);
    let page = if books.deleted_at.is_some() || shown != books.name {
        "books"
    } else if books.is_topic {
        "topic"
    } else {
        "queue"
    };
    html! {
        a.name href=(Link::to(page).with("ns", namespace).with("name", &books.name)) { (Visible(shown)) }
        @if namespace != request.namespace() { " in " (name(namespace)) }
        @if books.deleted_at.is_some() { " (deleted)" }
    }
}
