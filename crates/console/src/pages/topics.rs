//! The topics of gateways, and native topics with their targets, as a diagram and as a list.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use maud::{Html, html};
use phalanx_client::{BindingInfo, Error, QueueOrder, QueueStats, QueueStatsQuery, Topic};
use phalanx_gateway::objects::{Role, Stored};

use super::topic_objects::{self, TopicObjects};
use crate::html::queue_table;
use crate::html::text::{Visible, counted, thousands};
use crate::html::topic_graph::{self, TargetKind, TopicEdge, TopicGraph};
use crate::html::widgets::{
    Tone, card, columns, empty, internal_switch, offset_links, pager, search_form, state, table,
};
use crate::objects::Ownership;
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const TOPICS_PER_PAGE: usize = 12;
/// Subscriptions of each topic, and bindings. The page of the topic has more.
const EDGES_SHOWN: usize = 6;
/// Calls at once.
const PARALLEL: usize = 8;

pub async fn show(request: &PageRequest) -> PageResult {
    let text = request.params.typed("q");
    let offset = request.params.number("offset")?.unwrap_or(0);
    let (all, objects) = tokio::join!(request.admin.list_topics(), TopicObjects::read(request, text));
    let all = all?;
    let mut found: Vec<String> = Vec::new();
    let mut unserved = BTreeMap::new();
    for topic in all.iter().filter(|topic| fits(topic, text)) {
        match Ownership::of(request, &Stored::Topic(topic.name.clone()), &topic.annotations) {
            _ if request.shows_internal() => found.push(topic.name.clone()),
            Ownership::Internal => {}
            Ownership::Native if objects.shows(&topic.name) => {}
            Ownership::Object(id, _) if objects.covers(&id) => {}
            Ownership::Object(id, Role::Part(_)) => *unserved.entry(id).or_default() += 1,
            Ownership::Native | Ownership::Object(..) => found.push(topic.name.clone()),
        }
    }
    let shown =
        found.iter().skip(usize::try_from(offset).unwrap_or(usize::MAX)).take(TOPICS_PER_PAGE).cloned();
    let reads = stream::iter(shown.collect::<Vec<_>>()).map(|topic| read_edges(request, topic, &all));
    let graph: TopicGraph = reads.buffered(PARALLEL).try_collect().await?;
    let (previous, next) =
        offset_links(&request.here(), "offset", offset, TOPICS_PER_PAGE as u64, found.len() as u64);
    let position = html! {
        (graph.len()) " of " (counted(found.len() as u64, "topic"))
        ". An arrow says how many messages wait on its way."
    };
    let content = html! {
        div.head {
            h1 { "Topics" }
            (internal_switch(request))
            (search_form(&request.here().without(&["offset"]), text))
        }
        div #objects.stack data-live {
            @if offset == 0 { (objects.render(request)) (topic_objects::unserved(request, &unserved)) }
        }
        div #list.stack data-live {
            @if !graph.is_empty() {
                (card("Native topics", html! {}, html! {
                    div.scroll.picture { (topic_graph::render(request, &graph)) }
                    (pager(position, previous, next))
                }))
                (card("The same as a list", html! {}, list(request, &graph)))
            } @else if objects.is_empty() && unserved.is_empty() {
                section.card {
                    @if text.is_empty() && offset == 0 {
                        (empty(
                            "This namespace has no topics. A topic gives each message to all its \
                             subscriptions:",
                            Some(request.command("topic create").argument("events")),
                        ))
                    } @else { (empty("No topic fits.", None)) }
                }
            }
        }
    };
    Ok(Page::new("topics", "Topics", content).live().into())
}

/// Whether the name of the topic has this part, in any case.
pub fn fits(topic: &Topic, text: &str) -> bool {
    topic.name.to_lowercase().contains(&text.to_lowercase())
}

/// The subscriptions of a topic with their numbers, the worst first.
pub async fn subscription_stats(
    request: &PageRequest,
    topic: &str,
    most: usize,
) -> Result<Vec<QueueStats>, Error> {
    let mut query = QueueStatsQuery::default();
    query.name = format!("{topic}/*");
    query.order = QueueOrder::Condition;
    query.limit = most as u32;
    let mut queues = request.queue_stats(&query).await?.queues;
    queues.retain(|queue| {
        queue.is_subscription && queue.name.rsplit_once('/').is_some_and(|(own, _)| own == topic)
    });
    Ok(queues)
}

/// The first bindings of a topic with what waits in them.
pub async fn bindings(request: &PageRequest, topic: &str, most: usize) -> Result<Vec<BindingInfo>, Error> {
    let names: Vec<String> = request
        .admin
        .list_bindings(topic)
        .await?
        .into_iter()
        .take(most)
        .map(|binding| binding.name)
        .collect();
    let reads = stream::iter(names)
        .map(|name| async move { or_none(request.admin.binding_info(topic, &name).await.map(Some)) });
    let infos: Vec<Option<BindingInfo>> = reads.buffered(PARALLEL).try_collect().await?;
    Ok(infos.into_iter().flatten().collect())
}

pub fn binding_state(info: &BindingInfo) -> (Tone, Html) {
    let (tone, word) = if info.target_gone { (Tone::Bad, "target deleted") } else { (Tone::Well, "well") };
    (tone, state(tone, word))
}

/// What was deleted since it was listed, or may not be seen, is left out.
pub fn or_none<T: Default>(read: Result<T, Error>) -> Result<T, Error> {
    match read {
        Err(Error::QueueNotFound { .. } | Error::QueueGone { .. } | Error::Denied { .. }) => Ok(T::default()),
        other => other,
    }
}

async fn read_edges(
    request: &PageRequest,
    topic: String,
    all: &[Topic],
) -> Result<(String, Vec<TopicEdge>), Error> {
    let (subscriptions, bindings) = tokio::join!(
        subscription_stats(request, &topic, EDGES_SHOWN),
        bindings(request, &topic, EDGES_SHOWN)
    );
    let mut edges: Vec<TopicEdge> = Vec::new();
    for queue in subscriptions? {
        let tone = queue_table::tone(queue.condition);
        let state = queue_table::condition(&queue);
        edges.push(TopicEdge {
            target: queue.name,
            kind: TargetKind::Subscription,
            waiting: queue.waiting,
            tone,
            state,
        });
    }
    for info in or_none(bindings)? {
        let (tone, state) = binding_state(&info);
        let target = info.binding.target;
        let kind =
            if all.iter().any(|topic| topic.name == target) { TargetKind::Topic } else { TargetKind::Queue };
        edges.push(TopicEdge { target, kind, waiting: info.waiting, tone, state });
    }
    // The picture must not rearrange itself when the numbers change.
    edges.sort_by(|a, b| a.target.cmp(&b.target));
    Ok((topic, edges))
}

fn list(request: &PageRequest, graph: &TopicGraph) -> Html {
    let rows = html! {
        @for (topic, edges) in graph {
            @let topic = html! { td { a.name href=(request.link_to("topic", topic)) { (Visible(topic)) } } };
            @if edges.is_empty() { tr { (topic) td.quiet colspan="4" { "nothing" } } }
            @for edge in edges {
                tr {
                    (topic)
                    td {
                        a.name href=(request.link_to(edge.kind.page(), &edge.target)) {
                            (Visible(&edge.target))
                        }
                    }
                    td { (edge.kind.word()) @if edge.kind != TargetKind::Subscription { ", by a binding" } }
                    td { (edge.state) }
                    td { (thousands(edge.waiting)) }
                }
            }
        }
    };
    html! {
        (table(
            "Topics and what they feed",
            "n5",
            columns(&["Topic", "Feeds", "Kind", "State", "Waiting"]),
            rows,
        ))
        @if graph.values().any(|edges| edges.len() >= EDGES_SHOWN) {
            footer {
                p.quiet {
                    "Of each topic, at most " (EDGES_SHOWN)
                    " subscriptions and as many bindings are shown. Its own page has more."
                }
            }
        }
    }
}
