//! One topic: its numbers, subscriptions, bindings, and its log.

use maud::{Html, html};
use phalanx_client::{AccessAction, BindingInfo, QueueStats, StandaloneSubscription, Subscription};
use phalanx_gateway::objects::{ObjectId, Role, Stored};

use super::log;
use super::topics::{binding_state, bindings, subscription_stats};
use crate::html::text::{Visible, counted, size, span, span_or_none, thousands};
use crate::html::widgets::{button, card, columns, empty, figures, name, queue_link, table, tabs};
use crate::html::{object_detail, queue_table};
use crate::objects::{Ownership, stored_link};
use crate::web::error::PageResult;
use crate::web::permissions::{MissingRight, Permissions, lacks_for_subscriptions};
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

/// Subscriptions, and bindings.
const ROWS_SHOWN: usize = 100;
const PARTS_SHOWN: usize = 24;

pub async fn show(request: &PageRequest) -> PageResult {
    let (admin, topic) = (&request.admin, request.name());
    let (info, permissions, books) =
        tokio::join!(admin.topic_info(topic), Permissions::read(request, topic), super::books::read(request));
    let info = info?;
    let (stats, subscriptions, standalone, bindings) = tokio::try_join!(
        subscription_stats(request, topic, ROWS_SHOWN),
        admin.list_subscriptions(topic),
        admin.list_standalone_subscriptions(Some(topic)),
        bindings(request, topic, ROWS_SHOWN),
    )?;
    let names: Vec<&str> = stats.iter().map(|queue| queue.name.as_str()).collect();
    let lacking = lacks_for_subscriptions(request, topic, &names).await;
    let log = if permissions.lacks(AccessAction::Browse).is_none() {
        Some(log::section(request).await?)
    } else {
        None
    };
    let ownership = Ownership::of(request, &Stored::Topic(topic.to_owned()), &info.topic.annotations);
    if let Ownership::Object(id, Role::Part(_)) = &ownership {
        // The numbers of a part count what is stored, such as batches. The whole has those that clients know.
        let content = html! {
            div { h1 { (name(&id.name)) } (object_detail::ownership(request, &ownership)) }
            (part_tabs(request, id).await)
            (log.unwrap_or_default())
            (crate::html::books::cards(&books, None))
            @if !subscriptions.is_empty() {
                (subscription_card(request, &stats, &subscriptions, &lacking))
            }
            @if !standalone.is_empty() { (standalone_card(request, &info.topic.namespace, &standalone)) }
            @if !bindings.is_empty() { (binding_card(request, &bindings)) }
        };
        return Ok(Page::new("topics", topic, content).into());
    }
    let publish = request.link_to("send", topic).with("kind", "topic");
    let value = |text: String| html! { (text) };
    let content = html! {
        div.head {
            div {
                h1 { (name(topic)) }
                p.quiet {
                    "Topic on shard " (info.topic.shard) ", led by node " (info.leader_node) ", " a
                    href=(request.link_to("activity", topic)) {
                        "activity"
                    }
                }
            }
            @if !matches!(ownership, Ownership::Internal) {
                (button("Publish one", &publish, "primary", permissions.lacks(AccessAction::Send)))
            }
        }
        (object_detail::ownership(request, &ownership))
        (figures(&[
            ("Published", value(thousands(info.published_total)), ""),
            ("Stored", value(thousands(info.stored)), ""),
            ("Size", value(size(info.bytes)), ""),
            ("Oldest", value(span_or_none(info.oldest_age)), ""),
            ("Kept for", value(info.topic.settings.retain.map_or_else(|| "no time".to_owned(), span)), ""),
            ("Subscriptions", value(thousands((subscriptions.len() + standalone.len()) as u64)), ""),
        ]))
        (crate::html::books::cards(&books, None))
        @if standalone.is_empty() || !subscriptions.is_empty() {
            (subscription_card(request, &stats, &subscriptions, &lacking))
        }
        @if !standalone.is_empty() { (standalone_card(request, &info.topic.namespace, &standalone)) }
        @if !bindings.is_empty() { (binding_card(request, &bindings)) }
        (log.unwrap_or_default())
    };
    Ok(Page::new("topics", topic, content).into())
}

/// Links to the parts of `whole` around this one, by their numbers.
async fn part_tabs(request: &PageRequest, whole: &ObjectId) -> Html {
    let Ok(detail) = part(request.objects().describe(whole)).await else { return html! {} };
    let parts = &detail.object.stored;
    let own = parts.iter().position(|part| part.name() == request.name()).unwrap_or(0);
    let near = parts.iter().enumerate().skip(own.saturating_sub(PARTS_SHOWN / 2)).take(PARTS_SHOWN);
    tabs(
        "Parts",
        near.map(|(index, part)| (index.to_string(), stored_link(&whole.namespace, part), index == own)),
    )
}

fn subscription_card(
    request: &PageRequest,
    stats: &[QueueStats],
    all: &[Subscription],
    lacking: &[MissingRight],
) -> Html {
    let rows = html! {
        @for (queue, missing) in stats.iter().zip(lacking.iter().copied()) {
            @let settings =
                all.iter().find(|subscription| subscription.uid == queue.uid).map(|found| &found.settings);
            tr {
                td { (queue_link(request, &queue.name)) }
                td { @if let Some(settings) = settings { (conditions(&settings.pattern, &settings.filter)) } }
                td { (queue_table::condition(queue)) }
                td { (thousands(queue.waiting)) }
                td { (queue.consumers) }
                td {
                    (button("Mark", &request.link_to("mark", &queue.name), "", missing)) " "
                    (button("Seek …", &request.link_to("seek", &queue.name), "", missing))
                }
            }
        }
    };
    let head = html! {
        (columns(&["Subscription", "Takes", "State", "Waiting", "Consumers"])) th {
            span.unseen { "Actions" }
        }
    };
    let command = request.command("subscription create").argument(request.name()).argument("billing");
    let content = if all.is_empty() {
        empty("It has none. This command makes one:", Some(command))
    } else {
        table("Subscriptions", "n4", head, rows)
    };
    let all_link = request.link("queues").with("q", format!("{}/*", request.name()));
    card(
        "Subscriptions",
        html! {
            @if all.len() > stats.len() {
                a href=(all_link) { "All " (counted(all.len() as u64, "subscription")) }
            }
        },
        content,
    )
}

fn standalone_card(request: &PageRequest, namespace: &str, all: &[StandaloneSubscription]) -> Html {
    let rows = html! {
        @for one in all.iter().take(ROWS_SHOWN).map(|one| &one.subscription) {
            tr {
                td {
                    @if one.namespace == namespace { (queue_link(request, &one.queue)) }
                    @else { (name(&one.queue)) }
                }
                td { (name(&one.namespace)) }
            }
        }
    };
    let title = "Standalone subscriptions";
    card(title, html! {}, table(title, "", columns(&["Subscription", "Namespace"]), rows))
}

fn binding_card(request: &PageRequest, bindings: &[BindingInfo]) -> Html {
    let rows = html! {
        @for info in bindings {
            @let binding = &info.binding;
            tr {
                td { (name(&binding.name)) }
                td {
                    a.name href=(request.link("find").with("q", &binding.target)) {
                        (Visible(&binding.target))
                    }
                }
                td { (conditions(&binding.conditions.pattern, &binding.conditions.filter)) }
                td { (binding_state(info).1) }
                td { (thousands(info.waiting)) }
                td { (thousands(info.carried_total)) }
            }
        }
    };
    let limit = html! { @if bindings.len() == ROWS_SHOWN { span.quiet { "the first " (ROWS_SHOWN) } } };
    card(
        "Bindings",
        limit,
        table("Bindings", "n5", columns(&["Binding", "To", "Takes", "State", "Waiting", "Carried"]), rows),
    )
}

fn conditions(pattern: &str, filter: &str) -> Html {
    html! {
        @if pattern.is_empty() && filter.is_empty() { span.quiet { "everything" } }
        @if !pattern.is_empty() { (name(pattern)) " " }
        @if !filter.is_empty() { "where " (name(filter)) }
    }
}
