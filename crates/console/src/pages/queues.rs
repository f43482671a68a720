//! The list of queues: searched by name, filtered by condition, and sorted by any column.

use maud::{Html, html};
use phalanx_client::{QueueFilter, QueueOrder, QueueStatsPage, QueueStatsQuery};

use crate::html::queue_table::{self, ORDERS};
use crate::html::text::{thousands, time};
use crate::html::widgets::{button, hidden_fields, internal_switch, name, offset_links, pager, tabs};
use crate::objects::mark_dead_letter_queues;
use crate::web::error::PageResult;
use crate::web::params::Choice;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const ROWS_PER_PAGE: u32 = 100;

const FILTERS: [Choice<QueueFilter>; 5] = [
    ("all", "All", QueueFilter::All),
    ("trouble", "In trouble", QueueFilter::InTrouble),
    ("no-consumer", "No consumer", QueueFilter::NoConsumer),
    ("parked", "Parked", QueueFilter::Parked),
    ("nearly-full", "Nearly full", QueueFilter::NearlyFull),
];

pub async fn show(request: &PageRequest) -> PageResult {
    let params = &request.params;
    let mut query = request.queue_query();
    query.name = params.typed("q").to_owned();
    query.pattern = params.typed("pattern").to_owned();
    query.filter = params.choice("only", &FILTERS)?.2;
    query.order = params.choice("order", &ORDERS)?.2;
    query.reverse = !params.text("reverse").is_empty();
    query.offset = params.number("offset")?.map_or(0, |offset| u32::try_from(offset).unwrap_or(u32::MAX));
    query.limit = ROWS_PER_PAGE;
    let mut page = request.queue_stats(&query).await?;
    mark_dead_letter_queues(request, &mut page.queues).await;
    request.console.queue_labels.refresh(request, &page.queues).await;
    let first_page = request.here().without(&["offset"]);
    let filters = FILTERS.map(|(word, label, filter)| {
        (label.to_owned(), first_page.clone().with("only", word), filter == query.filter)
    });
    let content = html! {
        div.head {
            h1 { "Queues" }
            (internal_switch(request))
            (button("Create a queue", &request.link("create-queue"), "primary", None))
        }
        (tabs("Filter", filters))
        (queue_table::gaps(&page))
        section.card {
            form.row.search action="queues" {
                (hidden_fields(&first_page.clone().without(&["q"])))
                input.grow type="search" name="q" value=(query.name) aria-label="Name or pattern"
                    placeholder="A part of the name, or a pattern like orders.*" autocapitalize="none";
                button { "Find" }
                @if !query.pattern.is_empty() { span.quiet { "Only those that fit " (name(&query.pattern)) } }
            }
            // An empty list has no order to keep, so it shows the first queues that come to fit.
            div #rows data-live[page.queues.is_empty()] {
                @if page.queues.is_empty() {
                    (queue_table::nothing(request, &page))
                } @else {
                    (rows(request, &query, &page))
                }
            }
        }
    };
    Ok(Page::new("queues", "Queues", content).live().into())
}

fn rows(request: &PageRequest, query: &QueueStatsQuery, page: &QueueStatsPage) -> Html {
    let heading = |&(word, label, order): &Choice<QueueOrder>| {
        let is_current = order == query.order;
        let is_ascending = (order == QueueOrder::Name) != query.reverse;
        let reverse = if is_current && !query.reverse { "1" } else { "" };
        let link = request.here().without(&["offset"]).with("order", word).with("reverse", reverse);
        let direction = is_current.then_some(if is_ascending { "ascending" } else { "descending" });
        html! { th aria-sort=[direction] { a href=(link) { (label) } } }
    };
    let offset = u64::from(query.offset);
    let (previous, next) =
        offset_links(&request.here(), "offset", offset, ROWS_PER_PAGE.into(), page.matching);
    let position = html! {
        (thousands(offset + 1)) " to " (thousands(offset + page.queues.len() as u64)) " of "
        span #matching data-live { (thousands(page.matching)) }
        ", in the order of " (time(request.now)) ". " a href=(request.here()) { "Order again" }
    };
    html! {
        // A hundred names are too long for an address. With `preview`, the form only asks.
        form #selection method="post" action=(request.link("change-queues")) {
            input type="hidden" name="preview" value="1";
            (queue_table::render(request, &page.queues, true, heading))
            footer.selection {
                input #select-all type="checkbox" aria-label="Select all of this page" hidden;
                p #selected.quiet { "Select queues to purge or delete them" }
                button.danger name="do" value="purge" { "Purge …" }
                button.danger name="do" value="delete" { "Delete …" }
            }
        }
        (pager(position, previous, next))
    }
}
