//! The overview: problems that need attention in any namespace, worst first, and the statistics of one
//! namespace.

use std::cmp::Reverse;

use maud::{Html, html};
use phalanx_client::{QueueOrder, QueueStats, QueueStatsPage, QueueTotals};
use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{Kind, PAGE_OBJECTS_MAX, Section, Value};
use phalanx_operator::cluster::ClusterView;
use phalanx_operator::health_report::Rank;

use super::diagnosis::{self, Finding};
use crate::html::object_table::{self, RowExtras};
use crate::html::text::{UNKNOWN, Visible, counted, rate, thousands};
use crate::html::value::amount;
use crate::html::widgets::{Tone, card, columns, figures, name, state, table};
use crate::html::{chart, queue_table};
use crate::objects::{self, Listing, objects_of};
use crate::survey::ClusterSurvey;
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const QUEUES_SHOWN: usize = 8;
const GROUPS_SHOWN: usize = 5;
const NAMESPACES_SHOWN: usize = 20;
/// Findings of each kind, about nodes and about the rest. More would push the numbers off the screen.
const FINDINGS_SHOWN: usize = 5;
/// Most findings of each kind that are shown when the viewer asks for more.
const FINDINGS_MAX: usize = 200;

pub async fn show(request: &PageRequest) -> PageResult {
    let mut query = request.queue_query();
    query.order = QueueOrder::Condition;
    query.limit = QUEUES_SHOWN as u32;
    let all_objects = objects::query(request).with_limit(PAGE_OBJECTS_MAX);
    let (cluster, stats, history, survey, mut groups, logs) = tokio::join!(
        request.viewer.cluster(),
        part(request.queue_stats(&query)),
        part(request.admin.cluster_history()),
        ClusterSurvey::read(request),
        objects::list(request, &|_, kind| kind.section == Section::ConsumerGroups, &all_objects),
        objects::list(request, &is_log, &all_objects),
    );
    if let (Err(error), Err(_), true) = (&cluster, &stats, survey.namespaces.values().all(Option::is_none)) {
        return Err(error.clone());
    }
    if let Ok(stats) = &stats {
        request.console.queue_labels.refresh(request, &stats.queues).await;
    }
    let cluster = cluster.as_deref().ok();
    let (findings, omitted) = findings(request, cluster, &survey);
    let numbers = numbers(cluster, stats.as_ref().ok(), &groups, &logs);
    for listing in &mut groups {
        listing.keep_largest("lag", GROUPS_SHOWN);
    }
    let content = html! {
        h1 #health data-live aria-live="polite" aria-atomic="true" { (health(&findings, cluster, &survey)) }
        div #findings data-live {
            @for (index, finding) in findings.iter().enumerate() { (finding.banner(index == 0)) }
            (super::books::line(request, &survey.discards))
            (object_table::gap_banner(&survey.survey.gaps))
            @if omitted > 0 {
                p.more { a href=(request.here().with("more", 1)) { (counted(omitted, "lesser problem")) } }
            }
        }
        (queue_table::gaps(stats.as_ref().unwrap_or(&QueueStatsPage::default())))
        h2 { "In the namespace " (name(request.namespace())) }
        (numbers)
        (chart::history(&history))
        div #lag.stack data-live { (object_table::cards(request, &groups, RowExtras::default())) }
        div #first data-live {
            @match &stats {
                Ok(stats) => (first_queues(request, stats, &survey)),
                Err(error) => (error.banner()),
            }
        }
        div #namespaces data-live {
            @if survey.namespaces.keys().any(|name| name != request.namespace()) {
                (namespaces(request, &survey))
            }
        }
    };
    Ok(Page::new("overview", "Overview", content).live().into())
}

/// Topics that consumer groups read feed no queue, so the totals of queues miss their traffic.
fn is_log(protocol: &Protocol, kind: &Kind) -> bool {
    kind.section == Section::Topics && protocol.kinds.iter().any(|one| one.section == Section::ConsumerGroups)
}

/// The worst, and the number of the others.
fn findings(
    request: &PageRequest,
    cluster: Option<&ClusterView>,
    all: &ClusterSurvey,
) -> (Vec<Finding>, u64) {
    let most = if request.params.text("more").is_empty() { FINDINGS_SHOWN } else { FINDINGS_MAX };
    let mut findings = cluster.map(|cluster| diagnosis::of_cluster(request, cluster)).unwrap_or_default();
    let problems = &all.survey.problems;
    let omitted = findings.len().saturating_sub(most) + problems.len().saturating_sub(most);
    findings.truncate(most);
    findings.extend(problems.iter().take(most).filter_map(|problem| diagnosis::of_problem(request, problem)));
    (findings, omitted as u64 + all.survey.omitted)
}

fn health(findings: &[Finding], cluster: Option<&ClusterView>, survey: &ClusterSurvey) -> Html {
    let namespaces: Vec<&String> = survey.namespaces.keys().collect();
    html! {
        @match (findings.first(), &namespaces[..]) {
            (Some(worst), _) => (worst.headline),
            (None, _) if namespaces.is_empty() || !survey.is_whole() => "Not everything could be read.",
            (None, _) if !survey.discards.rows.is_empty() => "",
            (None, _) if survey.discards.is_uncounted => "No queue is in trouble.",
            (None, [only]) => { "All is well in the namespace " (name(only)) "." }
            (None, all) => { "All is well in " (counted(all.len() as u64, "namespace")) "." }
        }
        " " (survey.discards.headline())
        @if let Some(cluster) = cluster { " " (diagnosis::data_safety_summary(cluster)) }
    }
}

/// A sum of which parts may be missing. `text` writes it.
fn sum(known: f64, is_whole: bool, text: fn(f64) -> String) -> Html {
    html! {
        @if is_whole { (text(known)) }
        @else if known >= 1.0 { "≥\u{a0}" (text(known)) }
        @else { span.quiet { (UNKNOWN) } }
    }
}

fn count(number: f64) -> String {
    thousands(number as u64)
}

fn total(page: Option<&QueueStatsPage>, pick: fn(&QueueTotals) -> f64, text: fn(f64) -> String) -> Html {
    let is_whole = page.is_some_and(|page| page.missing_shards.is_empty());
    sum(page.map_or(0.0, |page| pick(&page.totals)), is_whole, text)
}

fn field_total(listings: &[Listing], key: &str, text: fn(f64) -> String) -> Html {
    let values = objects_of(listings).filter_map(|object| object.field(key));
    let is_whole = listings.iter().all(|one| one.page.gaps.is_empty() && one.page.next.is_none())
        && values.clone().all(|value| *value != Value::Unknown);
    sum(values.filter_map(amount).sum(), is_whole, text)
}

fn numbers(
    cluster: Option<&ClusterView>,
    stats: Option<&QueueStatsPage>,
    groups: &[Listing],
    logs: &[Listing],
) -> Html {
    let nodes = cluster.map_or(html! { span.quiet { (UNKNOWN) } }, |cluster| {
        let all = cluster.status.nodes.len();
        let lost = cluster.lost_nodes().len();
        let text = format!("{} of {all}", all - lost);
        if lost == 0 {
            html! { (text) }
        } else {
            state(Tone::Warning, &text)
        }
    });
    let has_logs = objects_of(groups).chain(objects_of(logs)).next().is_some();
    let sent = if has_logs { "Sent to queues" } else { "Sent" };
    let mut cells = vec![
        (sent, total(stats, |totals| totals.sent_per_second, rate), "/s"),
        ("Acknowledged", total(stats, |totals| totals.acked_per_second, rate), "/s"),
        ("Waiting", total(stats, |totals| totals.waiting as f64, count), ""),
        ("In flight", total(stats, |totals| totals.in_flight as f64, count), ""),
        ("Parked", total(stats, |totals| totals.parked as f64, count), ""),
    ];
    if has_logs {
        cells.push(("Records", field_total(logs, "sent_per_second", rate), "/s"));
        cells.push(("Lag of groups", field_total(groups, "lag", count), ""));
    }
    cells.push(("Nodes", nodes, ""));
    figures(&cells)
}

fn first_queues(request: &PageRequest, stats: &QueueStatsPage, survey: &ClusterSurvey) -> Html {
    let troubled = survey.namespaces.get(request.namespace()).and_then(Option::as_ref);
    let troubled = troubled.map_or(&[][..], |page| &page.queues);
    let others = stats.queues.iter().filter(|queue| troubled.iter().all(|one| one.uid != queue.uid));
    let mut queues: Vec<QueueStats> = troubled.iter().chain(others).cloned().collect();
    queues.sort_by_key(|queue| Reverse(Rank::of_queue(queue.condition)));
    queues.truncate(QUEUES_SHOWN);
    let all = html! {
        @if stats.totals.in_trouble > 0 {
            a href=(request.link("queues").with("only", "trouble")) {
                (thousands(stats.totals.in_trouble)) " in trouble"
            }
        }
        a href=(request.link("queues")) {
            "All "
            @if stats.missing_shards.is_empty() { (counted(stats.totals.queues, "queue")) }
            @else { "queues" }
        }
    };
    let content = if queues.is_empty() {
        queue_table::nothing(request, stats)
    } else {
        queue_table::render(request, &queues, false, |column| html! { th { (column.1) } })
    };
    card("Queues to look at first", all, content)
}

fn namespaces(request: &PageRequest, all: &ClusterSurvey) -> Html {
    let mut pages: Vec<_> = all.namespaces.iter().map(|(name, page)| (name, page.as_ref())).collect();
    pages.sort_by_key(|(_, page)| Reverse(page.map(|page| page.totals.in_trouble)));
    let rows = html! {
        @for &(namespace, page) in pages.iter().take(NAMESPACES_SHOWN) {
            tr {
                td { a.name href=(request.link("overview").with("ns", namespace)) { (Visible(namespace)) } }
                td { (total(page, |totals| totals.queues as f64, count)) }
                td { (total(page, |totals| totals.in_trouble as f64, count)) }
                td { (total(page, |totals| totals.waiting as f64, count)) }
                td { (total(page, |totals| totals.sent_per_second, rate)) }
            }
        }
    };
    let head = columns(&["Namespace", "Queues", "In trouble", "Waiting", "Sent/s"]);
    let shown = html! {
        @if pages.len() > NAMESPACES_SHOWN { span.quiet { (NAMESPACES_SHOWN) " of " (pages.len()) } }
    };
    card("Queues by namespace", shown, table("Namespaces", "n2", head, rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_that_lacks_a_shard_is_a_lower_bound_and_never_zero() {
        let shown = |waiting, missing_shards| {
            let mut page = QueueStatsPage::default();
            page.totals.waiting = waiting;
            page.missing_shards = missing_shards;
            total(Some(&page), |totals| totals.waiting as f64, count).into_string()
        };
        assert_eq!([shown(0, vec![]), shown(7, vec![2])], ["0", "≥\u{a0}7"]);
        assert!(shown(0, vec![2]).contains(UNKNOWN));
    }
}
