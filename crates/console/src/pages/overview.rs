//! The overview: health in one sentence, what needs somebody, and the queues to look at first.

use maud::{Markup, html};
use phalanx_client::{QueueOrder, QueueStatsPage, QueueStatsQuery};
use phalanx_values::cluster::ClusterView;

use super::diagnosis::{self, Finding};
use crate::html::text::{NO_VALUE, counted, rate, thousands};
use crate::html::widgets::{Tone, card, empty, figures, name, state};
use crate::html::{chart, queue_table};
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const QUEUES_SHOWN: u32 = 8;
/// Findings of each kind, about nodes and about queues. More would push the numbers off the screen.
const FINDINGS_SHOWN: usize = 4;
/// Queues that have numbers while a node is too old to list them.
const ESTIMATED_QUEUES_MAX: u64 = 500;

pub async fn show(request: &PageRequest) -> PageResult {
    let mut query = QueueStatsQuery::default();
    (query.order, query.limit) = (QueueOrder::Condition, QUEUES_SHOWN);
    let (cluster, stats, history) = tokio::join!(
        request.viewer.cluster(),
        part(request.queue_stats(&query)),
        part(request.admin.cluster_history())
    );
    if let (Err(error), Err(_)) = (&cluster, &stats) {
        return Err(error.clone());
    }
    let cluster = cluster.as_deref().ok();
    let findings = findings(request, cluster, stats.as_ref().ok());
    let content = html! {
        h1 #health data-live aria-live="polite" aria-atomic="true" {
            (health(request, &findings, cluster, stats.as_ref().ok()))
        }
        div #findings data-live {
            @for (index, finding) in findings.iter().enumerate() { (finding.banner(index == 0)) }
        }
        (queue_table::gaps(stats.as_ref().unwrap_or(&QueueStatsPage::default())))
        (numbers(cluster, stats.as_ref().ok()))
        (chart::history(&history))
        div #first data-live {
            @match &stats { Ok(stats) => (first_queues(request, stats)), Err(error) => (error.banner()) }
        }
    };
    Ok(Page::new("overview", "Overview", content).live().into())
}

/// The worst first; of equally bad ones, those about nodes, which may be the cause of the others.
fn findings(
    request: &PageRequest,
    cluster: Option<&ClusterView>,
    stats: Option<&QueueStatsPage>,
) -> Vec<Finding> {
    let mut findings = cluster.map(|cluster| diagnosis::of_cluster(request, cluster)).unwrap_or_default();
    findings.truncate(FINDINGS_SHOWN);
    let queues = stats.into_iter().flat_map(|stats| &stats.queues);
    findings.extend(queues.filter_map(|queue| diagnosis::of_queue(request, queue)).take(FINDINGS_SHOWN));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.tone));
    findings
}

fn health(
    request: &PageRequest,
    findings: &[Finding],
    cluster: Option<&ClusterView>,
    stats: Option<&QueueStatsPage>,
) -> Markup {
    let is_cut = |stats: &QueueStatsPage| stats.is_estimate && stats.totals.queues >= ESTIMATED_QUEUES_MAX;
    let knows_all_queues = stats.is_some_and(|stats| stats.missing_shards.is_empty() && !is_cut(stats));
    html! {
        @match findings.first() {
            Some(worst) => (worst.headline),
            None if knows_all_queues => { "All is well in the namespace " (name(request.namespace())) "." }
            None => "Not all queues could be read.",
        }
        @if let Some(cluster) = cluster { " " (diagnosis::reassurance(cluster)) }
    }
}

fn numbers(cluster: Option<&ClusterView>, stats: Option<&QueueStatsPage>) -> Markup {
    let totals = stats.map(|stats| &stats.totals);
    let value = |text: Option<String>| html! { (text.as_deref().unwrap_or(NO_VALUE)) };
    let nodes = cluster.map_or(value(None), |cluster| {
        let (all, lost) = (cluster.status.nodes.len(), cluster.lost_nodes().len());
        let text = format!("{} of {all}", all - lost);
        if lost == 0 { value(Some(text)) } else { state(Tone::Warning, &text) }
    });
    figures(&[
        ("Sent", value(totals.map(|totals| rate(totals.sent_per_second))), "/s"),
        ("Acknowledged", value(totals.map(|totals| rate(totals.acked_per_second))), "/s"),
        ("Waiting", value(totals.map(|totals| thousands(totals.waiting))), ""),
        ("In flight", value(totals.map(|totals| thousands(totals.in_flight))), ""),
        ("Parked", value(totals.map(|totals| thousands(totals.parked))), ""),
        ("Nodes", nodes, ""),
    ])
}

fn first_queues(request: &PageRequest, stats: &QueueStatsPage) -> Markup {
    let all = html! {
        @if stats.totals.in_trouble > 0 {
            a href=(request.link("queues").with("only", "trouble")) {
                (thousands(stats.totals.in_trouble)) " in trouble"
            }
        }
        a href=(request.link("queues")) { "All " (counted(stats.totals.queues, "queue")) }
    };
    let content = if stats.queues.is_empty() {
        empty(
            "This namespace has no queues that you may see.",
            Some(request.command("queue create").argument("orders")),
        )
    } else {
        queue_table::render(request, &stats.queues, false, |column| html! { th { (column.1) } })
    };
    card("Queues to look at first", all, content)
}
