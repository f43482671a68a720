//! Describes problems in sentences, each with a button for its remedy. Pure.

use std::time::Duration;

use maud::{Html, html};
use phalanx_client::{ConditionKind, QueueCondition, QueueStats};
use phalanx_gateway::objects::{Object, Severity};
use phalanx_operator::cluster::{ClusterTrouble, ClusterView, group_names};
use phalanx_operator::health_report::{Rank, RankedProblem, Subject};

use crate::html::queue_table::tone;
use crate::html::text::{Visible, counted, messages, messages_wait, minute, percent, rate, span};
use crate::html::value;
use crate::html::widgets::{Tone, banner, button, name, queue_link};
use crate::objects::{kind_title, object_link};
use crate::web::error::sentence;
use crate::web::link::Link;
use crate::web::request::PageRequest;

/// A queue that will be full later than this is not said to fill up.
const FORECAST_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Something that needs a person.
pub struct Finding {
    pub tone: Tone,
    /// One sentence, without numbers that change each second: screen readers announce each change of it.
    pub headline: Html,
    /// Further sentences.
    pub details: Html,
    pub help: (&'static str, Link),
}

impl Finding {
    pub fn banner(&self, is_first: bool) -> Html {
        let help = button(self.help.0, &self.help.1, if is_first { "primary" } else { "" }, None);
        banner(self.tone, html! { (self.headline) " " (self.details) }, help)
    }
}

/// The worst first.
pub fn of_cluster(request: &PageRequest, cluster: &ClusterView) -> Vec<Finding> {
    let mut troubles = cluster.troubles();
    troubles.sort_by_key(|trouble| std::cmp::Reverse(Rank::of_cluster(trouble)));
    troubles.iter().map(|trouble| of_trouble(request, cluster, trouble)).collect()
}

fn of_trouble(request: &PageRequest, cluster: &ClusterView, trouble: &ClusterTrouble) -> Finding {
    let (headline, details) = match trouble {
        ClusterTrouble::NotServed { groups } => {
            let groups = if groups.len() == cluster.status.placements.len() {
                "no shard has a leader".to_owned()
            } else {
                format!(
                    "{} {} no leader",
                    group_names(groups),
                    if groups.len() == 1 { "has" } else { "have" }
                )
            };
            (
                html! { "Queues are not served: " (groups) "." },
                html! { "A shard goes on as soon as a majority of its nodes is back." },
            )
        }
        ClusterTrouble::NodeSilent { node } => (silence(cluster, *node), margin(cluster)),
        ClusterTrouble::Reported { node, groups, text, .. } => (
            html! { "Node " (node) " reports: " (Visible(text)) "." },
            html! { @if !groups.is_empty() { "That is about " (group_names(groups)) "." } },
        ),
        _ => (html! { (Visible(&sentence(&trouble.to_string()))) }, html! {}),
    };
    let help = match trouble.node() {
        Some(node) => ("What to do", request.link("node").with("node", node)),
        None => ("Look at the cluster", request.link("cluster")),
    };
    let tone = if Rank::of_cluster(trouble) >= Rank::NodeDown { Tone::Bad } else { Tone::Warning };
    Finding { tone, headline, details, help }
}

pub fn silence(cluster: &ClusterView, node: u64) -> Html {
    html! {
        "Node " (node)
        @if let Some(since) = cluster.silent_since(node) { " has not answered since " (minute(since)) "." }
        @else { " does not answer." }
    }
}

/// How many more nodes may fail.
pub fn margin(cluster: &ClusterView) -> Html {
    let margins = cluster.margins();
    let least = margins.iter().map(|(_, margin)| *margin).min().unwrap_or(0);
    let at_risk = margins.iter().filter(|(_, margin)| *margin == 0).count();
    html! {
        @match least {
            ..0 => "Shards without a majority have stopped.",
            0 if at_risk == margins.len() => "Others lead its shards; one more loss would stop them all.",
            0 => {
                "Others lead its shards; one more loss could stop " (counted(at_risk as u64, "shard")) "."
            }
            _ => { "Others lead its shards; " (counted(least.unsigned_abs(), "more node")) " may fail." }
        }
    }
}

/// What the reports of the nodes show about the replicas. They know nothing of discarded messages.
pub fn data_safety_summary(cluster: &ClusterView) -> &'static str {
    let conditions = || cluster.reports.values().flat_map(|report| &report.conditions);
    let has = |kind| conditions().any(|condition| condition.kind == kind);
    if has(ConditionKind::MessagesLost) {
        "Some messages are damaged in every copy."
    } else if has(ConditionKind::Diverged) {
        "A replica has other data than its leader."
    } else if !cluster.stopped_groups().is_empty() {
        "What was confirmed is safe as long as the nodes keep their disks."
    } else if conditions().any(|condition| condition.is_critical) {
        "No node reports lost data."
    } else {
        "All shards are served."
    }
}

/// Names the namespace of the problem if it is not that of the page.
pub fn of_problem(request: &PageRequest, problem: &RankedProblem) -> Option<Finding> {
    let mut finding = match &problem.subject {
        Subject::Queue(queue) => of_queue(&request.in_namespace(&problem.namespace), queue)?,
        Subject::Object(object) => of_object(request, object)?,
    };
    if problem.namespace != request.namespace() {
        finding.headline = html! { "In " (name(&problem.namespace)) ": " (finding.headline) };
    }
    Some(finding)
}

/// `None`: nothing is known to be wrong with the object.
pub fn of_object(request: &PageRequest, object: &Object) -> Option<Finding> {
    let trouble = object.trouble.as_ref()?;
    let state = match trouble.harm {
        _ if trouble.is_of_setting => "has a setting that is not met",
        Severity::Idle if value::has_no_lag(object) => "has missed records",
        Severity::Idle => "has a backlog",
        Severity::Stalled => "stands still",
        Severity::GrowingLag => "is falling behind",
    };
    Some(Finding {
        tone: value::tone(trouble.harm),
        headline: html! {
            (kind_title(request, &object.id)) " " (value::object_name(&object.id)) " " (state) "."
        },
        details: html! { "It " (Visible(&trouble.text)) "." },
        help: ("Look at it", object_link(&object.id)),
    })
}

/// `None`: the queue is well.
pub fn of_queue(request: &PageRequest, queue: &QueueStats) -> Option<Finding> {
    let name = queue_link(request, &queue.name);
    let waiting = backlog(queue);
    let mut help = ("Open the queue", request.link_to("queue", &queue.name));
    let (headline, details) = match queue.condition {
        QueueCondition::Well => return None,
        QueueCondition::NoConsumer => {
            let since = html! {
                @if let Some(since) = queue.no_consumer_since {
                    " has had no consumer since " (minute(since))
                } @else {
                    " has no consumer"
                }
            };
            (html! { (name) (since) "." }, waiting)
        }
        QueueCondition::Stalled => {
            (html! { (name) " stands still: its consumers acknowledge nothing." }, waiting)
        }
        QueueCondition::FallingBehind => {
            let since = html! {
                @if let Some(since) = queue.growing_since {
                    " has been falling behind since " (minute(since))
                } @else {
                    " is falling behind"
                }
            };
            let rates = html! {
                (rate(queue.sent_per_second)) " come and " (rate(queue.acked_per_second)) " go a second. "
            };
            (html! { (name) (since) "." }, html! { (rates) (waiting) })
        }
        QueueCondition::NearlyFull if queue.fullness >= 1.0 => {
            (html! { (name) " is full, and refuses messages." }, waiting)
        }
        QueueCondition::NearlyFull => (
            html! { (name) " is nearly full." },
            html! { "It holds " (percent(queue.fullness)) " of its limit. " (waiting) },
        ),
        QueueCondition::Parked => {
            help = ("Look at them", request.link_to("messages", &queue.name).with("state", "parked"));
            (
                html! { (name) " has parked messages." },
                html! {
                    (messages(queue.parked.saturating_sub(queue.deferred)))
                    " will not be delivered without a redrive."
                },
            )
        }
        QueueCondition::DeadLetters => {
            help = ("Look at them", request.link("dead-letters"));
            // Those that a gateway fails to pass on are delayed or in flight, so none of them waits.
            let held = queue.delayed + queue.in_flight + queue.parked;
            let holds = html! { "It holds " (messages(held)) "." };
            (html! { (name) " has dead letters." }, if queue.waiting > 0 { waiting } else { holds })
        }
        _ => (html! { (name) " is in trouble." }, waiting),
    };
    Some(Finding { tone: tone(queue.condition), headline, details, help })
}

fn backlog(queue: &QueueStats) -> Html {
    html! {
        (messages_wait(queue.waiting))
        @if let Some(age) = queue.oldest_age { ", the oldest for " (span(age)) }
        "."
        @if let Some(left) = time_until_full(queue) { " Full in about " (span(left)) "." }
    }
}

/// If the backlog goes on growing as in the last minute.
fn time_until_full(queue: &QueueStats) -> Option<Duration> {
    let held = (queue.waiting + queue.delayed + queue.in_flight + queue.parked) as f64;
    let room = held / queue.fullness - held;
    let growth = queue.sent_per_second - queue.acked_per_second;
    let left = Duration::try_from_secs_f64(room / growth).ok()?;
    (room > 0.0 && left < FORECAST_MAX).then_some(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_queue_that_grows_is_said_to_fill_up() {
        let forecast = |fullness, sent, acked| {
            let mut queue = QueueStats::default();
            (queue.waiting, queue.fullness) = (1_000, fullness);
            (queue.sent_per_second, queue.acked_per_second) = (sent, acked);
            time_until_full(&queue)
        };
        assert_eq!(forecast(0.25, 30.0, 20.0), Some(Duration::from_secs(300)));
        for never in [
            forecast(0.25, 20.0, 20.0),
            forecast(0.25, 10.0, 20.0),
            forecast(0.0, 1.0, 0.0),
            forecast(1.0, 1.0, 0.0),
        ] {
            assert_eq!(never, None);
        }
    }
}
