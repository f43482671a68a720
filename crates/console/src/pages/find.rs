//! The search field. It redirects to the object with that exact name, URL or ARN, or else lists partial
//! matches. If there are none, it searches messages.

use maud::{Html, html};
use phalanx_client::{QueueStatsPage, ResourceKind, Topic};
use phalanx_gateway::objects::{Object, Query, Section, Stored};

use super::find_message;
use crate::html::object_table::{self, RowExtras};
use crate::html::queue_table;
use crate::html::text::{Visible, counted};
use crate::html::widgets::{button, card, columns, name, table};
use crate::objects::{self, Listing, Ownership, object_link, objects_of, stored_link};
use crate::web::error::PageResult;
use crate::web::link::Link;
use crate::web::reply::{Page, Reply};
use crate::web::request::PageRequest;

/// Results of each kind.
const ROWS_SHOWN: usize = 20;

pub async fn show(request: &PageRequest) -> PageResult {
    let typed = request.params.typed("q");
    if typed.is_empty() {
        return Ok(Reply::Redirect(request.link("queues")));
    }
    if !request.params.text("messages").is_empty() {
        let messages = find_message::section(request, typed).await;
        return Ok(Page::new("", "Search", html! { h1 { "Messages with " (name(typed)) } (messages) }).into());
    }
    let (native, mut listings) = tokio::join!(request.admin.kind_of(typed), search(request, typed));
    let native = match native {
        Ok(ResourceKind::Queue) => Some(Stored::Queue(typed.to_owned())),
        Ok(ResourceKind::Subscription) => Some(Stored::Subscription(typed.to_owned())),
        Ok(ResourceKind::Topic) => Some(Stored::Topic(typed.to_owned())),
        _ => None,
    };
    if let Some(link) = only_exact_match(request, typed, native.as_ref(), &listings) {
        return Ok(Reply::Redirect(link));
    }
    // A client may know an object under another host, region or account than the gateway does.
    let mut text = typed;
    if let Some(last) = last_segment(typed).filter(|_| objects_of(&listings).next().is_none()) {
        text = last;
        listings = search(request, text).await;
    }
    let mut query = request.queue_query();
    text.clone_into(&mut query.name);
    query.limit = ROWS_SHOWN as u32;
    let (mut queues, mut topics) =
        tokio::try_join!(request.queue_stats(&query), request.admin.list_topics())?;
    objects::mark_dead_letter_queues(request, &mut queues.queues).await;
    request.console.queue_labels.refresh(request, &queues.queues).await;
    topics.retain(|topic| {
        let ownership = Ownership::of(request, &Stored::Topic(topic.name.clone()), &topic.annotations);
        super::topics::fits(topic, text)
            && match ownership {
                Ownership::Native => true,
                Ownership::Internal => false,
                Ownership::Object(id, _) => listings.iter().all(|one| one.protocol.name != id.protocol),
            }
    });
    for listing in listings.iter_mut().filter(|listing| listing.kind.section == Section::Queues) {
        listing.page.objects.retain(|Object { id, .. }| {
            id.namespace != request.namespace() || queues.queues.iter().all(|queue| queue.name != id.name)
        });
    }
    let has_names = !queues.queues.is_empty() || !topics.is_empty() || objects_of(&listings).next().is_some();
    let messages = if has_names {
        html! {}
    } else {
        find_message::section(request, typed).await
    };
    let content = html! {
        div.head {
            h1 { "Results for " (name(text)) }
            @if has_names { (button("Search in messages", &find_message::link(request, typed), "", None)) }
        }
        (queue_table::gaps(&queues))
        (object_table::gaps(&listings))
        (native_results(request, text, &queues, &topics))
        (object_table::cards(request, &listings, RowExtras::default()))
        @if !has_names { p.quiet { "No name, URL or ARN matches." } }
        (messages)
    };
    Ok(Page::new("", "Search", content).into())
}

/// Searches all namespaces, since a URL names its own. Sessions are omitted, because listing them reads every
/// queue.
async fn search(request: &PageRequest, text: &str) -> Vec<Listing> {
    let query = Query::new("").with_search(text).with_limit(ROWS_SHOWN);
    objects::list(request, &|_, kind| kind.section != Section::Sessions, &query).await
}

/// The page of the one thing that is called `text`. What is in the namespace of the page goes first.
fn only_exact_match(
    request: &PageRequest,
    text: &str,
    native: Option<&Stored>,
    listings: &[Listing],
) -> Option<Link> {
    let is_exact = |object: &&Object| object.id.name == text || object.aliases.iter().any(|one| one == text);
    let (here, elsewhere): (Vec<&Object>, Vec<&Object>) =
        objects_of(listings).filter(is_exact).partition(|object| object.id.namespace == request.namespace());
    match (native, &here[..], &elsewhere[..]) {
        (None, [only], _) | (None, [], [only]) => Some(object_link(&only.id)),
        (Some(stored), [only], _) if only.stored.first() == Some(stored) => Some(object_link(&only.id)),
        (Some(stored), ..) if here.iter().all(|object| object.stored.contains(stored)) => {
            Some(stored_link(request.namespace(), stored))
        }
        _ => None,
    }
}

/// The name at the end of a URL or ARN.
fn last_segment(text: &str) -> Option<&str> {
    let address =
        text.split(['?', '#']).next().filter(|_| text.contains("://") || text.starts_with("arn:"))?;
    address.rsplit(['/', ':']).find(|segment| !segment.is_empty())
}

fn native_results(request: &PageRequest, text: &str, queues: &QueueStatsPage, topics: &[Topic]) -> Html {
    let all =
        |page, count, noun| html! { a href=(request.link(page).with("q", text)) { (counted(count, noun)) } };
    let topic_rows = html! {
        @for topic in topics.iter().take(ROWS_SHOWN) {
            tr { td { a.name href=(request.link_to("topic", &topic.name)) { (Visible(&topic.name)) } } }
        }
    };
    html! {
        @if !queues.queues.is_empty() {
            @let rows =
                queue_table::render(request, &queues.queues, false, |column| html! { th { (column.1) } });
            (card("Queues", all("queues", queues.matching, "queue"), rows))
        }
        @if !topics.is_empty() {
            @let rows = table("Topics", "", columns(&["Name"]), topic_rows);
            (card("Topics", all("topics", topics.len() as u64, "topic"), rows))
        }
    }
}
